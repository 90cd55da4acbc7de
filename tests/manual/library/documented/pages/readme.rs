//! README.md, "As a library".

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let keyspace = sternpost::Keyspace::builder("colours.sternpost").open()?;
    keyspace.put(sternpost::Put::new("colour", "blue")?).wait()?; // or .await?
    println!("{:?}", keyspace.get("colour")?);
    Ok(())
}

// The page's program ends here.

#[test]
fn the_program_runs() {
    super::in_empty_directory(module_path!(), || main().unwrap());
}
