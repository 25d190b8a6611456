//! The scenario of ../README.md with kube-rs.

use std::time::Duration;

use anyhow::{Context, Result};
use futures::StreamExt;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ApiResource, AttachParams, DynamicObject, GroupVersionKind, Patch, PatchParams};
use kube::runtime::reflector::{Store, store::Writer};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client};
use serde_json::{Value, from_value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let namespace = std::env::args().nth(1).context("pass a namespace")?;
    let client = Client::try_default().await?;
    let config_maps: Api<ConfigMap> = Api::namespaced(client.clone(), &namespace);
    let leases: Api<Lease> = Api::namespaced(client.clone(), &namespace);
    let pods: Api<Pod> = Api::namespaced(client.clone(), &namespace);
    let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("example.com", "v1", "Widget"));
    let widgets: Api<DynamicObject> = Api::namespaced_with(client, &namespace, &kind);

    let applied = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "applied"}, "data": {"greeting": "hello"}});
    config_maps.patch("applied", &PatchParams::apply("scenario"), &Patch::Apply(applied)).await?;

    let widget = DynamicObject::new("widget", &kind).data(json!({"spec": {"size": 1}}));
    widgets.create(&Default::default(), &widget).await?;

    if let Some(file) = std::env::args().nth(2) {
        upload(&pods, &file).await?;
        let log = pods.logs("server", &Default::default()).await?;
        let data = json!({"log": log, "response": forward_port(&pods).await?});
        create_config_map(&config_maps, "streams", data).await?;
    }

    let writer = Writer::new(kind);
    let store = writer.as_reader();
    // Only this timeout detects a dead connection. Its default is 290 seconds.
    let informer = watcher(widgets.clone(), watcher::Config::default().timeout(60))
        .default_backoff()
        .reflect(writer)
        .applied_objects()
        .for_each(async |event| match event {
            Ok(widget) => println!("saw {}", widget.data["spec"]["size"]),
            Err(error) => eprintln!("{error}"),
        });
    tokio::join!(
        informer,
        repeat(2000, async |_| campaign(&leases).await),
        repeat(500, async |_| write_back(&widgets, &store).await),
        repeat(500, async |number| {
            create_config_map(&config_maps, &format!("write-{number}"), json!({})).await?;
            println!("created write-{number}");
            Ok(())
        }),
    );
    Ok(())
}

async fn create_config_map(config_maps: &Api<ConfigMap>, name: &str, data: Value) -> Result<()> {
    let config_map = from_value(json!({"metadata": {"name": name}, "data": data}))?;
    config_maps.create(&Default::default(), &config_map).await?;
    Ok(())
}

async fn upload(pods: &Api<Pod>, file: &str) -> Result<()> {
    let command = ["sh", "-c", "cat > /tmp/upload"];
    let mut process = pods.exec("server", command, &AttachParams::default().stdin(true)).await?;
    let status = process.take_status().context("no status")?;
    let mut input = process.stdin().context("no input")?;
    input.write_all(&std::fs::read(file)?).await?;
    input.shutdown().await?;
    status.await.context("the command has no result")?;
    Ok(())
}

async fn forward_port(pods: &Api<Pod>) -> Result<String> {
    let mut forwarder = pods.portforward("server", &[8080]).await?;
    let mut stream = forwarder.take_stream(8080).context("no stream")?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

async fn write_back(widgets: &Api<DynamicObject>, store: &Store<DynamicObject>) -> Result<()> {
    for cached in store.state() {
        let mut widget = (*cached).clone();
        let spec = &mut widget.data["spec"];
        if spec["seen"] != spec["size"] {
            spec["seen"] = spec["size"].clone();
            widgets.replace("widget", &Default::default(), &widget).await?;
        }
    }
    Ok(())
}

/// The library has no leader election, so this takes or renews the Lease with a conditional update.
async fn campaign(leases: &Api<Lease>) -> Result<()> {
    let mut lease = leases.get("leader").await?;
    let spec = lease.spec.as_mut().context("no spec")?;
    if spec.holder_identity.as_deref() != Some("scenario") {
        let renewed = spec.renew_time.as_ref().context("no renewal")?.0;
        let duration = spec.lease_duration_seconds.context("no duration")?;
        if Timestamp::now().duration_since(renewed).as_secs() < duration.into() {
            return Ok(());
        }
        spec.holder_identity = Some("scenario".into());
        spec.lease_duration_seconds = Some(15);
        spec.lease_transitions = Some(spec.lease_transitions.unwrap_or(0) + 1);
    }
    spec.renew_time = Some(MicroTime(Timestamp::now()));
    leases.replace("leader", &Default::default(), &lease).await?;
    Ok(())
}

/// Requests have no timeout, so an unanswered one is abandoned.
async fn repeat(pause_ms: u64, action: impl AsyncFn(u32) -> Result<()>) {
    for number in 1..=u32::MAX {
        match timeout(Duration::from_secs(10), action(number)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => eprintln!("{error}"),
            Err(elapsed) => eprintln!("{elapsed}"),
        }
        sleep(Duration::from_millis(pause_ms)).await;
    }
}
