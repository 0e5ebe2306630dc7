# From the root of the repository: docker build --file packaging/container/Dockerfile --tag coterie:0.1.16 .
FROM rust:1.100-bookworm AS build
WORKDIR /source
COPY . .
# The context lacks .git. For --version to name the commit, add: --build-arg SOURCE_COMMIT=$(git rev-parse HEAD)
ARG SOURCE_COMMIT
RUN cargo build --release --locked --package coterie --package coterie-ctl

FROM debian:bookworm-slim
# Backups verify a bucket's certificate. Health checks and the Helm chart's scripts use curl.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates curl \
    && rm -rf /var/lib/apt/lists/*
COPY --from=build /source/target/release/coterie /source/target/release/coterie-ctl /usr/local/bin/
COPY packaging/container/entrypoint /usr/local/bin/
COPY packaging/container/start-member /usr/local/bin/
RUN install -d -o 999 -g 999 /data
USER 999:999
ENV COTERIE_BIND="* -::*" COTERIE_DIR=/data
WORKDIR /data
VOLUME /data
EXPOSE 6379 16379 16379/udp
ENTRYPOINT ["entrypoint"]
CMD ["coterie"]
