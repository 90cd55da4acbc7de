//! docs/develop/library.md, "Transactions".

use sternpost::{BoxError, Keyspace, LeaseId};

/// Claims the first free job. If the worker dies, its lease ends, and the job is free again.
fn claim(keyspace: &Keyspace, worker: &String, lease: LeaseId) -> Result<Option<String>, BoxError> {
    let jobs = keyspace.objects::<String>("jobs/");
    let claims = keyspace.objects::<String>("claims/");
    let claim = keyspace.transaction(|keys| {
        for job in jobs.list_in(keys) {
            let job = job?;
            if claims.get_in(keys, &job.name)?.is_none() {
                claims.put_with_lease_in(keys, &job.name, worker, lease)?;
                return Ok(Some(job.name));
            }
        }
        Ok(None)
    });
    Ok(claim.wait()?.value) // or .await?
}

// The page's program ends here.

#[test]
fn the_program_runs() -> Result<(), BoxError> {
    let dir = tempfile::tempdir()?;
    let keyspace = Keyspace::builder(&dir).open()?;
    keyspace.objects::<String>("jobs/").put("1", &"paint".to_owned()).wait()?;
    let lease = keyspace.lease_grant(None, 600).wait()?.id;

    assert_eq!(claim(&keyspace, &"first".to_owned(), lease)?.as_deref(), Some("1"));
    assert_eq!(claim(&keyspace, &"second".to_owned(), lease)?, None);
    keyspace.lease_revoke(lease).wait()?;
    assert_eq!(keyspace.get("claims/1")?, None);
    Ok(())
}
