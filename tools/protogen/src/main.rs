//! Writes `grpc/src/generated` from the service description. The result is committed, so that builds need no generator.

use std::{error::Error, fs, path::Path};

fn main() -> Result<(), Box<dyn Error>> {
    let package = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../grpc");
    let output = package.join("src/generated");
    let mut compiler = protox::Compiler::new([package.join("proto")])?;
    compiler
        .include_source_info(true)
        .open_file("coterie.proto")?;
    let path = output.join("descriptors.bin");
    let descriptors = compiler.encode_file_descriptor_set();
    // Cargo rebuilds the server when a file has a new time. Prost leaves an unchanged file alone, too.
    if !fs::read(&path).is_ok_and(|found| found == descriptors) {
        fs::write(path, descriptors)?;
    }
    tonic_prost_build::configure()
        .out_dir(output)
        .build_transport(false)
        .bytes(".")
        .type_attribute(".", "#[non_exhaustive]")
        .generate_default_stubs(true)
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}
