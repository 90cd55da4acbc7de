//! Turns the server's .proto files into the messages that the tests send and read.

#[cfg(feature = "model")]
fn main() -> Result<(), Box<dyn std::error::Error>> {
    use prost::Message as _;

    const PROTO: &str = "../../../rpc/proto";
    println!("cargo:rerun-if-changed={PROTO}");
    let compiled = protox::compile(["rpc.proto", "health.proto"], [PROTO])?;
    // Through bytes, because the two crates may name different versions of the descriptor type.
    let descriptors = tonic_prost_build::FileDescriptorSet::decode(compiled.encode_to_vec().as_slice())?;
    tonic_prost_build::Config::new()
        .disable_comments(["."])
        .type_attribute(".mvccpb.KeyValue", "#[derive(PartialOrd, Ord)]")
        .compile_fds(descriptors)?;
    Ok(())
}

#[cfg(not(feature = "model"))]
fn main() {
    println!("cargo:rerun-if-changed=build.rs");
}
