//! docs/develop/library.md, the first program.

#[derive(Debug, serde::Serialize, serde::Deserialize)]
struct Job {
    task: String,
    worker: Option<String>,
}

fn main() -> Result<(), sternpost::BoxError> {
    let keyspace = sternpost::Keyspace::builder("jobs.sternpost").open()?;
    let jobs = keyspace.objects::<Job>("jobs/");

    let mut job = jobs.put("1", &Job { task: "paint".into(), worker: None }).wait()?; // or .await?
    job.value.worker = Some("first".into());
    jobs.update(&job).wait()?; // fails with Conflict if somebody else has changed the job

    for job in jobs.list() {
        println!("{:?}", job?);
    }
    Ok(())
}

// The page's program ends here.

#[test]
fn the_program_runs() {
    super::in_empty_directory(module_path!(), || main().unwrap());
}
