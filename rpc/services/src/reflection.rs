//! gRPC reflection: describes the services to clients that have no .proto files, such as grpcurl.

use rpc_wire::DESCRIPTORS;
use tonic::service::RoutesBuilder;
use tonic_reflection::server::Builder;

/// A longer request ends its stream. A request names one symbol or file, and each reply repeats it outside the memory budget.
const REQUEST_BYTES_MAX: usize = 1024;

/// Adds both versions of the service: many clients know only `v1alpha`.
pub fn add_to(routes: &mut RoutesBuilder) {
    let builder = || Builder::configure().register_encoded_file_descriptor_set(DESCRIPTORS);
    let v1 = builder().build_v1().expect("the build has compiled the descriptors");
    let v1alpha = builder().build_v1alpha().expect("the build has compiled the descriptors");

    routes.add_service(v1.max_decoding_message_size(REQUEST_BYTES_MAX));
    routes.add_service(v1alpha.max_decoding_message_size(REQUEST_BYTES_MAX));
}
