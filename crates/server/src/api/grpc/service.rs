//! The methods of `coterie.v1.Coterie`, each of which is one operation.

use coterie_grpc::coterie_server::Coterie;
use coterie_grpc::{self as pb, message};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::requests::{self, condition, configured, target};
use super::{commands, indexes};
use crate::api::Caller;
use crate::api::operations::{self, Compute, Etag, Item, KeyWrite, Outcome, Stored};

type Answer<T> = Result<Response<T>, Status>;

/// The service for one authenticated call.
pub struct Service(pub Caller);

#[tonic::async_trait]
impl Coterie for Service {
    async fn get(&self, request: Request<pb::GetRequest>) -> Answer<pb::GetResponse> {
        let request = request.into_inner();
        let caller = configured(&self.0, request.options.as_ref())?;
        let found = match &request.range_key {
            Some(range_key) => operations::get_item(&caller, &request.key, range_key)
                .await?
                .map(found_item),
            None => operations::get_key(&caller, &request.key)
                .await?
                .map(found_key),
        };
        Ok(Response::new(found.unwrap_or_default()))
    }

    async fn put(&self, request: Request<pb::PutRequest>) -> Answer<pb::PutResponse> {
        let request = request.into_inner();
        let caller = configured(&self.0, request.options.as_ref())?;
        let write = KeyWrite {
            condition: condition(request.condition.as_ref())?,
            ttl_ms: request.ttl_ms,
            context: request.context.as_deref().map(str::as_bytes),
        };
        Ok(Response::new(match &request.range_key {
            Some(range_key) => {
                let target = target(&request.key, range_key, write)?;
                let item =
                    operations::put_item(&caller, target, request.value, write.ttl_ms).await?;
                message!(pb::PutResponse {
                    etag: item.etag.to_string(),
                    version: item.version
                })
            }
            None => {
                let context =
                    operations::put_key(&caller, &request.key, &request.value, write).await?;
                message!(pb::PutResponse {
                    etag: Etag::of(&request.value).to_string(),
                    context: context.unwrap_or_default()
                })
            }
        }))
    }

    async fn delete(&self, request: Request<pb::DeleteRequest>) -> Answer<pb::DeleteResponse> {
        let request = request.into_inner();
        let caller = configured(&self.0, request.options.as_ref())?;
        let write = KeyWrite {
            condition: condition(request.condition.as_ref())?,
            ttl_ms: None,
            context: request.context.as_deref().map(str::as_bytes),
        };
        let existed = match &request.range_key {
            Some(range_key) => {
                operations::delete_item(&caller, target(&request.key, range_key, write)?).await?
            }
            None => operations::delete_key(&caller, &request.key, write).await?,
        };
        Ok(Response::new(message!(pb::DeleteResponse {
            deleted: existed
        })))
    }

    async fn batch(&self, request: Request<pb::BatchRequest>) -> Answer<pb::BatchResponse> {
        let request = request.into_inner();
        let caller = configured(&self.0, request.options.as_ref())?;
        let writes = request
            .writes
            .iter()
            .map(requests::operation)
            .collect::<Result<Vec<_>, _>>()?;
        let outcomes = operations::batch(&caller, &writes).await?;
        let results = outcomes.into_iter().map(|outcome| match outcome {
            Outcome::Stored(etag) => message!(pb::WriteResult {
                etag: etag.to_string()
            }),
            Outcome::Existed(found) => message!(pb::WriteResult { existed: found }),
        });
        Ok(Response::new(message!(pb::BatchResponse {
            results: results.collect()
        })))
    }

    async fn range(&self, request: Request<pb::RangeRequest>) -> Answer<pb::RangeResponse> {
        let request = request.into_inner();
        let caller = configured(&self.0, request.options.as_ref())?;
        let selection = request.selection.unwrap_or_default();
        let range = requests::range(&request.key, &selection);
        let cursor = (!request.cursor.is_empty()).then_some(request.cursor.as_bytes());
        let page = operations::range(&caller, range, request.limit, cursor).await?;
        Ok(Response::new(message!(pb::RangeResponse {
            items: page.items.into_iter().map(listed_item).collect(),
            cursor: page.cursor.unwrap_or_default(),
        })))
    }

    async fn compute(&self, request: Request<pb::ComputeRequest>) -> Answer<pb::ComputeResponse> {
        let request = request.into_inner();
        let caller = configured(&self.0, request.options.as_ref())?;
        let selection = request.selection.unwrap_or_default();
        let call = Compute {
            function: &request.function,
            range: requests::range(&request.key, &selection),
            limit: request.limit,
            arguments: &request.arguments,
            may_write: request.may_write,
        };
        let json = operations::compute(&caller, call).await?;
        Ok(Response::new(message!(pb::ComputeResponse {
            result: String::from_utf8_lossy(&json).into_owned()
        })))
    }

    async fn create_index(
        &self,
        request: Request<pb::CreateIndexRequest>,
    ) -> Answer<pb::CreateIndexResponse> {
        let request = request.into_inner();
        let caller = configured(&self.0, request.options.as_ref())?;
        let name = request.name.clone();
        operations::create_index(&caller, name.as_bytes(), indexes::definition(request)).await?;
        Ok(Response::new(Default::default()))
    }

    async fn get_index(&self, request: Request<pb::IndexRequest>) -> Answer<pb::GetIndexResponse> {
        let request = request.into_inner();
        let caller = configured(&self.0, request.options.as_ref())?;
        let status = operations::index_status(&caller, request.name.as_bytes()).await?;
        Ok(Response::new(message!(pb::GetIndexResponse {
            documents: status.documents,
            building: status.is_building,
            failures: status.failures,
        })))
    }

    async fn delete_index(
        &self,
        request: Request<pb::IndexRequest>,
    ) -> Answer<pb::DeleteIndexResponse> {
        let request = request.into_inner();
        let caller = configured(&self.0, request.options.as_ref())?;
        operations::delete_index(&caller, request.name.as_bytes()).await?;
        Ok(Response::new(Default::default()))
    }

    async fn search(&self, request: Request<pb::SearchRequest>) -> Answer<pb::SearchResponse> {
        let request = request.into_inner();
        let caller = configured(&self.0, request.options.as_ref())?;
        let (name, search) = (request.index.clone(), indexes::search(request)?);
        let found = operations::search(&caller, name.as_bytes(), search).await?;
        Ok(Response::new(indexes::found(found)))
    }

    async fn watch(
        &self,
        request: Request<pb::WatchRequest>,
    ) -> Answer<BoxStream<pb::WatchResponse>> {
        let messages = super::watch::begin(self.0.clone(), request.into_inner()).await?;
        Ok(Response::new(messages))
    }

    async fn execute(&self, request: Request<pb::ExecuteRequest>) -> Answer<pb::ExecuteResponse> {
        let request = request.into_inner();
        let caller = configured(&self.0, request.options.as_ref())?;
        let replies = commands::execute(&caller, request.commands, request.atomic).await?;
        Ok(Response::new(message!(pb::ExecuteResponse {
            replies: replies
        })))
    }

    async fn metadata(&self, _: Request<pb::MetadataRequest>) -> Answer<pb::MetadataResponse> {
        let metadata = operations::metadata(&self.0)?;
        let members = metadata.members.into_iter().map(|it| {
            message!(pb::Member {
                id: it.id,
                address: it.address,
                up: it.is_up
            })
        });
        let partitions = metadata.partitions.into_iter().map(|it| {
            message!(pb::Partition {
                leader: it.leader.unwrap_or_default(),
                replicas: it.replicas
            })
        });
        Ok(Response::new(message!(pb::MetadataResponse {
            node_id: metadata.node_id,
            cluster_id: metadata.cluster_id,
            version: metadata.version.to_owned(),
            epoch: metadata.epoch,
            members: members.collect(),
            partitions: partitions.collect(),
        })))
    }
}

fn found_key(stored: Stored) -> pb::GetResponse {
    message!(pb::GetResponse {
        found: true,
        etag: Etag::of(&stored.value).to_string(),
        value: stored.value,
        siblings: stored.siblings,
        context: stored.context.unwrap_or_default(),
    })
}

fn found_item(item: Item) -> pb::GetResponse {
    message!(pb::GetResponse {
        found: true,
        value: item.value,
        etag: item.etag.to_string(),
        version: item.version,
        expires_at_ms: item.expires_at_ms
    })
}

fn listed_item(item: Item) -> pb::Item {
    message!(pb::Item {
        range_key: item.range_key,
        value: item.value,
        etag: item.etag.to_string(),
        version: item.version,
        expires_at_ms: item.expires_at_ms
    })
}
