//! Uses the storage layer in `store.rs` as the clients of an apiserver do: `cargo run --example apiserver`.

mod merge_patch;
mod store;

use std::time::Duration;

use serde_json::json;
use sternpost::Keyspace;
use store::{ApiError, Object, ObjectEvent, ObjectStore, Selector};

const ALL: Selector = Selector { namespace: "", label: None };

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), ApiError> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let keyspace = Keyspace::builder(&dir).auto_compact(Duration::from_secs(300)).open().expect("a new keyspace");
    a_losing_update_gets_409_and_retries(&ObjectStore::new(&keyspace, "deployments")).await?;
    only_the_spec_raises_the_generation(&ObjectStore::new(&keyspace, "statefulsets")).await?;
    a_label_moves_an_object_into_and_out_of_a_watch(&ObjectStore::new(&keyspace, "replicasets")).await?;
    concurrent_patches_all_apply(&ObjectStore::new(&keyspace, "services")).await?;
    a_bookmark_saves_a_quiet_watch_from_410(&ObjectStore::new(&keyspace, "secrets"), &keyspace).await?;
    all_pages_show_one_revision(&ObjectStore::new(&keyspace, "pods")).await?;
    a_watch_resumes_until_a_compaction(&ObjectStore::new(&keyspace, "configmaps"), &keyspace).await
}

/// Adds a replica as a controller would: it reads, changes and writes until nobody has come in between.
/// Returns the number of conflicts.
async fn scale_up(store: &ObjectStore, name: &str) -> Result<u32, ApiError> {
    let mut conflicts = 0;
    loop {
        let mut object = store.get(name)?;
        object.spec["replicas"] = json!(object.spec["replicas"].as_i64().unwrap_or(0) + 1);
        match store.update(&object).await {
            Err(ApiError::Conflict) => conflicts += 1,
            outcome => return outcome.map(|_| conflicts),
        }
    }
}

async fn a_losing_update_gets_409_and_retries(store: &ObjectStore) -> Result<(), ApiError> {
    let stale = store.create("web", json!({"replicas": 1})).await?;
    assert_eq!(store.create("web", json!({})).await, Err(ApiError::Conflict));

    let (one, other) = tokio::try_join!(scale_up(store, "web"), scale_up(store, "web"))?;
    assert_eq!(store.get("web")?.spec["replicas"], 3);
    println!("two controllers have each added a replica; conflicts: {}", one + other);

    let refusal = store.update(&Object { spec: json!({"replicas": 9}), ..stale }).await.unwrap_err();
    assert_eq!(refusal, ApiError::Conflict);
    println!("an update from an old resource version gets {}", refusal as u16);
    Ok(())
}

async fn only_the_spec_raises_the_generation(store: &ObjectStore) -> Result<(), ApiError> {
    let created = store.create("db", json!({"replicas": 1})).await?;

    let wanted = Object { spec: json!("ignored"), status: json!({"observedGeneration": 1}), ..created.clone() };
    let reported = store.update_status(&wanted).await?;
    assert_eq!((reported.generation, &reported.spec, &reported.status), (1, &created.spec, &wanted.status));
    assert!(reported.resource_version > created.resource_version);

    let wanted = Object { spec: json!({"replicas": 2}), status: json!("ignored"), ..reported.clone() };
    let scaled = store.update(&wanted).await?;
    assert_eq!((scaled.generation, &scaled.spec, &scaled.status), (2, &wanted.spec, &reported.status));

    // An update that changes nothing writes nothing.
    assert_eq!(store.update(&scaled).await?, scaled);

    // An autoscaler knows only the scale subresource. The status then lags behind the generation.
    assert_eq!(store.update_scale("db", created.resource_version, 5).await, Err(ApiError::Conflict));
    let scaled = store.update_scale("db", scaled.resource_version, 5).await?;
    assert_eq!((scaled.generation, &scaled.spec, &scaled.status), (3, &json!({"replicas": 5}), &reported.status));
    println!("after one new status and two new specs, the generation is {}", scaled.generation);
    Ok(())
}

async fn a_label_moves_an_object_into_and_out_of_a_watch(store: &ObjectStore) -> Result<(), ApiError> {
    let selector = Selector { namespace: "shop/", label: Some(("track", "canary")) };
    let mut watch = store.watch(selector, store.list(selector, 0, None)?.resource_version)?;
    let canary = |object| Object { labels: [("track".into(), "canary".into())].into(), ..object };
    store.update(&canary(store.create("blog/web", json!({})).await?)).await?;

    let labelled = store.update(&canary(store.create("shop/web", json!({})).await?)).await?;
    assert_eq!(watch.next().await?, ObjectEvent::Added(labelled.clone()));
    assert_eq!(store.list(selector, 0, None)?.items, std::slice::from_ref(&labelled));

    let resource_version = store.update(&Object { labels: [].into(), ..labelled.clone() }).await?.resource_version;
    assert_eq!(watch.next().await?, ObjectEvent::Deleted(Object { resource_version, ..labelled }));
    assert_eq!(store.list(selector, 0, None)?.items, []);
    println!("an object that loses its label is DELETED for the selector, at resource version {resource_version}");
    Ok(())
}

async fn concurrent_patches_all_apply(store: &ObjectStore) -> Result<(), ApiError> {
    let created = store.create("web", json!({"ports": [80], "selector": {"app": "web", "track": "canary"}})).await?;

    let ports = json!({"spec": {"ports": [443]}});
    let selector = json!({"spec": {"selector": {"track": null}}});
    tokio::try_join!(store.patch("web", &ports), store.patch("web", &selector))?;
    let patched = store.get("web")?;
    assert_eq!(patched.spec, json!({"ports": [443], "selector": {"app": "web"}}));
    assert_eq!(store.patch("web", &ports).await?, patched);

    let guarded = json!({"resourceVersion": created.resource_version, "spec": {"ports": []}});
    assert_eq!(store.patch("web", &guarded).await, Err(ApiError::Conflict));
    let misplaced = json!({"metadata": {"resourceVersion": "1"}, "spec": {"ports": []}});
    assert_eq!(store.patch("web", &misplaced).await, Err(ApiError::Invalid));
    assert_eq!(store.patch("web", &json!([])).await, Err(ApiError::Invalid));
    println!("two merge patches at once give {}", patched.spec);
    Ok(())
}

async fn a_bookmark_saves_a_quiet_watch_from_410(store: &ObjectStore, keyspace: &Keyspace) -> Result<(), ApiError> {
    let listed = store.list(ALL, 10, None)?.resource_version;
    let mut watch = store.watch(ALL, listed)?.with_bookmarks(Duration::from_millis(10));

    let busy = ObjectStore::new(keyspace, "events");
    busy.create("one", json!({})).await?;
    let newest = busy.create("two", json!({})).await?.resource_version;
    keyspace.compact(newest).await.expect("a compaction");
    assert_eq!(watch.next().await?, ObjectEvent::Bookmark(newest));

    let created = store.create("token", json!({})).await?;
    assert_eq!(store.watch(ALL, listed)?.next().await, Err(ApiError::Gone));
    assert_eq!(store.watch(ALL, newest)?.next().await?, ObjectEvent::Added(created));
    println!("resource version {listed} is compacted, but a watch resumes at its bookmark {newest}");
    Ok(())
}

async fn all_pages_show_one_revision(store: &ObjectStore) -> Result<(), ApiError> {
    let mut created = Vec::new();
    for name in ["a", "b", "c", "d", "e"] {
        created.push(store.create(name, json!({})).await?);
    }
    let first = store.list(ALL, 2, None)?;
    store.delete("d", None, None).await?;
    store.create("f", json!({})).await?;

    let mut listed = first.items;
    let mut next = first.next;
    while next.is_some() {
        let page = store.list(ALL, 2, next)?;
        assert_eq!(page.resource_version, first.resource_version);
        listed.extend(page.items);
        next = page.next;
    }
    assert_eq!(listed, created);
    assert_eq!(store.get("d"), Err(ApiError::NotFound));
    println!("a list in pages shows the {} objects of resource version {}", listed.len(), first.resource_version);
    Ok(())
}

async fn a_watch_resumes_until_a_compaction(store: &ObjectStore, keyspace: &Keyspace) -> Result<(), ApiError> {
    let mut watch = store.watch(ALL, store.list(ALL, 10, None)?.resource_version)?;
    let seen = store.create("conf", json!({"colour": "red"})).await?;
    assert_eq!(watch.next().await?, ObjectEvent::Added(seen.clone()));

    // The client loses its connection, and misses two changes.
    drop(watch);
    let blue = store.update(&Object { spec: json!({"colour": "blue"}), ..seen.clone() }).await?;
    assert_eq!(store.delete("conf", None, Some(seen.resource_version)).await, Err(ApiError::Conflict));
    assert_eq!(store.delete("conf", Some(seen.uid + 1), None).await, Err(ApiError::Conflict));
    let deleted = store.delete("conf", Some(seen.uid), Some(blue.resource_version)).await?;
    let mut watch = store.watch(ALL, seen.resource_version)?;
    assert_eq!(watch.next().await?, ObjectEvent::Modified(blue));
    assert_eq!(watch.next().await?, ObjectEvent::Deleted(deleted));

    store.create("one", json!({})).await?;
    store.create("two", json!({})).await?;
    let unfinished_list = store.list(ALL, 1, None)?;
    let newest = store.create("three", json!({})).await?;
    keyspace.compact(newest.resource_version).await.expect("a compaction");
    assert_eq!(store.list(ALL, 1, unfinished_list.next).err(), Some(ApiError::Gone));
    let refusal = store.watch(ALL, seen.resource_version)?.next().await.unwrap_err();
    assert_eq!(refusal, ApiError::Gone);
    println!("a watch resumes where it stopped; after a compaction it gets {}", refusal as u16);
    Ok(())
}

#[test]
fn the_example_runs() {
    main().unwrap();
}
