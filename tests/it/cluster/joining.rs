//! A node without a certificate gets one with a token: once, in time, from the cluster it was meant for.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testkit::process::Tidewater;
use testkit::{addr, eventually};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::fixtures::places::lay_out;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn join_token_admits_one_node() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1, e1] = &lay_out(dir.path(), ["o1", "e1"]).await?;
    o1.set("cluster", r#"ca_key = "certs/ca.key""#)?;
    let origin = o1.start().await?;
    // The machine of e1 has no file of the cluster.
    let fresh = dir.path().join("fresh");
    let fresh_dir = fresh.to_str().unwrap_or_default();
    let at = o1.quic();
    let join = async |id: &str, token: &str, more: &[&str]| -> Result<(Option<i32>, String)> {
        let args = ["certs", "node", id, "--dir", fresh_dir, "--join", &at, "--token", token];
        let (code, _, error) = Tidewater::command(&[&args, more].concat()).await?;
        Ok((code, error))
    };
    let token = async |more: &[&str]| -> Result<String> {
        let made = o1.json(&[&["cluster", "token"], more].concat()).await?;
        ensure!(made["join"] == at.as_str(), "{made}");
        Ok(made["token"].as_str().unwrap_or_default().to_owned())
    };

    let good = token(&[]).await?;
    let (code, error) = join("o1", &good, &[]).await?;
    ensure!(code == Some(1) && error.contains("already has a node o1"), "{error}");
    let (code, error) = join("e1", &good, &["--host", "no name"]).await?;
    ensure!(code == Some(1) && error.contains("is not a host name"), "{error}");
    let (code, error) = join("e1", &good, &[]).await?;
    ensure!(code == Some(0), "what was refused before cost no token: {error}");
    let (code, error) = join("e2", &good, &[]).await?;
    ensure!(code == Some(1) && error.contains("was used by e1"), "{error}");

    // With nothing else it runs.
    let text = std::fs::read_to_string(&e1.config)?.replace("\"certs/", "\"fresh/");
    std::fs::write(&e1.config, text)?;
    let edge = e1.start().await?;
    let status = o1.json(&["cluster", "status"]).await?;
    ensure!(status["nodes"][0]["id"] == "e1" && status["nodes"][0]["state"] == "up", "{status}");

    // Of another CA, of another secret, for another node, too late.
    let other_ca = format!("{}{}", &good[..good.len() - 4], "0000");
    let (code, error) = join("e2", &other_ca, &[]).await?;
    ensure!(
        code == Some(1) && error.contains("does not belong to the cluster of this token"),
        "{error}"
    );
    let pieces: Vec<&str> = good.split('-').collect();
    let guessed = [pieces[0], pieces[1], &"0".repeat(40), pieces[3]].join("-");
    let (code, error) = join("e2", &guessed, &[]).await?;
    ensure!(code == Some(1) && error.contains("unknown to this cluster"), "{error}");
    let (code, error) = join("e2", "nonsense", &[]).await?;
    ensure!(code == Some(1) && error.contains("not a join token"), "{error}");
    let only = token(&["--node", "e3"]).await?;
    let (code, error) = join("e2", &only, &[]).await?;
    ensure!(code == Some(1) && error.contains("valid only for e3"), "{error}");
    let short = token(&["--ttl", "1s"]).await?;
    let late = eventually("the token expires", async || {
        // e1 is there already, so nothing is used up before its time is over.
        let (_, error) = join("e1", &short, &["--replace"]).await.ok()?;
        error.contains("has expired").then_some(())
    });
    late.await?;
    let (code, _, error) = o1.command(&["cluster", "token", "--ttl", "8d"]).await?;
    ensure!(code == Some(1) && error.contains("604800 seconds"), "{error}");

    // A token for a node that is there renews its certificate.
    let renew = token(&["--node", "e1"]).await?;
    let (code, error) = join("e1", &renew, &[]).await?;
    ensure!(code == Some(1) && error.contains("--replace"), "{error}");
    let (code, error) = join("e1", &renew, &["--replace"]).await?;
    ensure!(code == Some(0), "{error}");

    let log = origin.log();
    ensure!(log.has(&["certificate issued for a join token", "e1"]));
    ensure!(!log.has(&[pieces[2]]), "the secret is in the log");
    for node in [edge, origin] {
        ensure!(node.terminate().await? == Some(0));
    }
    Ok(())
}

/// The answer of Kubernetes about the tokens of three pods, which are their names.
fn review(question: &Value) -> Value {
    let token = question["spec"]["token"].as_str().unwrap_or_default();
    let account = if token == "web-1" { "default" } else { "edge" };
    let is_known = ["edge-1", "edge-2", "web-1"].contains(&token);
    json!({
        "kind": "TokenReview",
        "status": {
            "authenticated": is_known,
            "audiences": question["spec"]["audiences"],
            "user": {
                "username": format!("system:serviceaccount:live:{account}"),
                "extra": { "authentication.kubernetes.io/pod-name": [token] },
            },
        },
    })
}

/// The one call of the API of Kubernetes that a node makes. No test machine has the whole of it.
async fn kubernetes() -> Result<SocketAddr> {
    let listener = TcpListener::bind((addr::fresh(), 0)).await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let mut asked = Vec::new();
            let question = loop {
                if socket.read_buf(&mut asked).await.unwrap_or(0) == 0 {
                    break None;
                }
                let text = String::from_utf8_lossy(&asked);
                let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
                if let Ok(question) = serde_json::from_str::<Value>(body) {
                    let path = "POST /apis/authentication.k8s.io/v1/tokenreviews ";
                    let is_known = head.contains("authorization: Bearer of the node\r\n");
                    break (head.starts_with(path) && is_known).then_some(question);
                }
            };
            let (status, body) = match question {
                Some(question) => ("201 Created", review(&question).to_string()),
                None => ("403 Forbidden", "{}".to_owned()),
            };
            let length = body.len();
            let answer = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\n\r\n{body}");
            let _ = socket.write_all(answer.as_bytes()).await;
        }
    });
    Ok(address)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn edge_pod_enrols_with_its_service_account() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let [o1] = &lay_out(dir.path(), ["o1"]).await?;
    std::fs::write(dir.path().join("token"), "of the node\n")?;
    let api = kubernetes().await?;
    o1.set("cluster", "ca_key = \"certs/ca.key\"\nkubernetes.account = \"live/edge\"")?;
    o1.set(
        "cluster",
        &format!("kubernetes.api = \"http://{api}\"\nkubernetes.credentials = \".\""),
    )?;
    let origin = o1.start().await?;
    let file = |name: &str| dir.path().join(name).to_string_lossy().into_owned();
    let join = async |id: &str, token: &str| -> Result<(Option<i32>, String)> {
        std::fs::write(dir.path().join("pod-token"), token)?;
        let (token, ca, pod, at) =
            (file("pod-token"), file("certs/ca.pem"), file("pod"), o1.quic());
        let from = ["--join", &at, "--pod-token", &token, "--ca", &ca, "--replace"];
        let args = [&["certs", "node", id, "--dir", &pod], &from[..]].concat();
        let (code, _, error) = Tidewater::command(&args).await?;
        Ok((code, error))
    };

    let (code, error) = join("edge-1", "edge-1").await?;
    ensure!(code == Some(0), "{error}");
    ensure!(dir.path().join("pod/edge-1.key").exists() && dir.path().join("pod/ca.pem").exists());
    let (code, error) = join("edge-1", "edge-1").await?;
    ensure!(code == Some(0), "a container that restarts asks again: {error}");
    for (id, token, reason) in [
        ("o1", "edge-2", "belongs to the pod edge-2"),
        ("web-1", "web-1", "live/default is not the one configured for edges"),
        ("edge-3", "edge-3", "did not authenticate"),
    ] {
        let (code, error) = join(id, token).await?;
        ensure!(code == Some(1) && error.contains(reason), "{id}: {error}");
    }
    origin.kill().await
}
