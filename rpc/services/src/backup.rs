//! The service `sternpost.v1.Backup`.

use std::sync::Arc;

use rpc_wire::pb::sternpost::v1::backup_server::Backup;
use rpc_wire::pb::sternpost::v1::{UploadNowRequest, UploadNowResponse};
use rpc_wire::status;
use tonic::{Request, Response};

use crate::context::{Answered, Context};

/// Uploads the backup on request.
#[derive(Clone, Debug)]
pub struct BackupService(pub Arc<Context>);

#[tonic::async_trait]
impl Backup for BackupService {
    async fn upload_now(&self, request: Request<UploadNowRequest>) -> Answered<UploadNowResponse> {
        let (_, request) = self.0.begin(request).await?;
        let config = &self.0.config;
        let outcome = tokio::select! {
            outcome = config.node.back_up_now(&config.state.backup, request.full) => outcome,
            () = self.0.stopping() => return Err(status::stopped()),
        };
        Ok(Response::new(match outcome {
            Ok(revision) => UploadNowResponse { revision: revision.0, failure: String::new() },
            Err(failure) => UploadNowResponse { revision: 0, failure },
        }))
    }
}
