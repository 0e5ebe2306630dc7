//! The options for logging in to a second server, from which data comes.

use std::path::PathBuf;

use clap::Args;

use crate::client::Target;
use crate::tls::Tls;

#[derive(Args)]
pub struct SourceLogin {
    /// User of the source
    #[arg(long, value_name = "NAME", requires = "source_password")]
    source_user: Option<String>,
    /// Password of the source
    #[arg(
        long,
        value_name = "PASSWORD",
        env = "COTERIE_CTL_SOURCE_PASSWORD",
        hide_env_values = true
    )]
    source_password: Option<String>,
    /// Connect to the source with TLS, and trust the CA certificates in this PEM file
    #[arg(long, value_name = "FILE")]
    source_cacert: Option<PathBuf>,
    /// Host name or IP address that the source's certificate must have
    #[arg(long, value_name = "HOST", requires = "source_cacert")]
    source_server_name: Option<String>,
    /// PEM file with the client certificate for the source
    #[arg(long, value_name = "FILE", requires_all = ["source_cacert", "source_key"])]
    source_cert: Option<PathBuf>,
    /// PEM file with the private key of the client certificate
    #[arg(long, value_name = "FILE", requires = "source_cert")]
    source_key: Option<PathBuf>,
}

impl SourceLogin {
    pub fn at(&self, address: &str) -> Target {
        Target {
            address: address.to_owned(),
            user: self.source_user.clone(),
            password: self.source_password.clone(),
            tls: Tls::with(
                [&self.source_cacert, &self.source_cert, &self.source_key].map(Clone::clone),
                Vec::from_iter(self.source_server_name.clone()),
            ),
        }
    }
}
