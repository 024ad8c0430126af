//! The chart in `deploy/helm`, rendered without a cluster: every combination of its switches against the schemas of the
//! Kubernetes API, and the configuration of each workload by `tidewater check-config`, as its first pod would see it.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testkit::process;
use tokio::process::Command;

/// Values that change what is rendered; each is combined with each of the others.
const SWITCHES: [&[&str]; 5] = [
    &["origins.count=1", "origins.count=3", "origins.count=5"],
    &["edges.autoscaling.enabled=false", "edges.autoscaling.enabled=true"],
    &["networkPolicy.enabled=false", "networkPolicy.enabled=true"],
    &["backup.enabled=false", "backup.enabled=true"],
    &["origins.storageClass=", "origins.storageClass=fast,edges.service.type=ClusterIP"],
];

/// A bucket and recorders, without credentials.
const RECORDING: &str =
    "recorders.count=2,config.record.store=s3://media,config.record.s3.endpoint=https://s3.test";
/// The two kinds of credentials.
const CREDENTIALS: [&str; 2] = [
    "secrets.store=keys,recorders.storageClass=fast",
    "store.tokenAudience=sts,config.record.s3.role_arn=r,config.record.s3.sts_endpoint=https://sts.test",
];

/// Holds each document of a file to the schemas of the oldest and the newest version that the chart is for.
const VALIDATE: &str = "import sys, yaml, kubernetes_validate
for document in filter(None, yaml.safe_load_all(open(sys.argv[1]))):
    for version in '1.32', '1.37':
        kubernetes_validate.validate(document, version, strict=True)";

/// Prints the YAML documents of a file as one JSON list.
const TO_JSON: &str = "import json, sys, yaml
print(json.dumps(list(filter(None, yaml.safe_load_all(open(sys.argv[1]))))))";

/// Secrets and labels that the cluster would fill in.
const FILLED_IN: &str = "a-secret-of-at-least-32-characters";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Runs a program that `make setup` installs; returns its output.
async fn run(program: &Path, arguments: &[&str]) -> Result<String> {
    let mut command = Command::new(program);
    command.args(arguments).env("PYTHONPATH", root().join("target/kubernetes"));
    let output = command.output().await;
    let output =
        output.with_context(|| format!("{} is needed: run make setup", program.display()))?;
    let (said, errors) = (output.stdout, String::from_utf8_lossy(&output.stderr));
    let said = String::from_utf8(said)?;
    ensure!(output.status.success(), "{arguments:?}: {said}{errors}");
    Ok(said)
}

async fn helm(command: &[&str], values: &str) -> Result<String> {
    let chart = root().join("deploy/helm").to_string_lossy().into_owned();
    let program = root().join("target/helm/helm");
    run(&program, &[command, &[&chart, "--namespace", "video", "--set", values]].concat()).await
}

/// Runs Python on a file with this text.
async fn python(script: &str, text: &str) -> Result<String> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, text)?;
    run(Path::new("python3"), &["-c", script, &file.path().to_string_lossy()]).await
}

#[tokio::test]
async fn chart_matches_the_api_schemas() -> Result<()> {
    let mut combinations = vec!["edges.count=2".to_owned()];
    for switch in SWITCHES {
        let with = |values: &String| switch.iter().map(|more| format!("{values},{more}")).collect();
        combinations = combinations.iter().flat_map::<Vec<String>, _>(with).collect();
    }
    combinations.extend(CREDENTIALS.map(|credentials| format!("{RECORDING},{credentials}")));
    // Most documents are the same in most combinations.
    let mut documents = BTreeSet::new();
    for values in &combinations {
        let rendered = helm(&["template", "live"], values).await?;
        documents.extend(rendered.split("\n---\n").map(str::to_owned));
    }
    ensure!(documents.len() > 30, "only {} documents", documents.len());
    let documents: Vec<_> = documents.into_iter().collect();
    python(VALIDATE, &documents.join("\n---\n")).await?;
    helm(&["lint", "--strict"], &combinations[0]).await?;
    let misspelt = helm(&["template", "live"], "origins.cuont=3").await;
    ensure!(misspelt.is_err_and(|error| error.to_string().contains("cuont")));
    Ok(())
}

/// Environment of a workload's container in the pod of this name, as the kubelet sets it.
fn environment(container: &Value, pod: &str) -> Option<HashMap<String, String>> {
    let mut values = HashMap::new();
    for variable in container["env"].as_array()? {
        let value = match (variable["value"].as_str(), &variable["valueFrom"]["fieldRef"]) {
            (Some(value), _) => value.replace("$(TIDEWATER_NODE__ID)", pod),
            (None, Value::Null) => FILLED_IN.to_owned(),
            (None, _) => pod.to_owned(),
        };
        values.insert(variable["name"].as_str()?.to_owned(), value);
    }
    Some(values)
}

#[tokio::test]
async fn configuration_in_chart_is_valid() -> Result<()> {
    check_workloads(&objects("config.hls.part=100ms").await?, 2).await?;
    for credentials in CREDENTIALS {
        check_workloads(&objects(&format!("{RECORDING},{credentials}")).await?, 3).await?;
    }
    Ok(())
}

#[tokio::test]
async fn only_pods_with_a_persistent_spool_record() -> Result<()> {
    let objects = objects(&format!("{RECORDING},{}", CREDENTIALS[0])).await?;
    let find = |kind: &str, name: &str| {
        let is_it = |it: &&Value| it["kind"] == kind && it["metadata"]["name"] == name;
        objects.iter().find(is_it).with_context(|| format!("{kind} {name}"))
    };
    let file = |name: &str| anyhow::Ok(find("ConfigMap", "live")?["data"][name].to_string());
    ensure!(file("edge.toml")?.contains("recorder = false"));
    ensure!(file("recorder.toml")?.contains("recorder = true"));
    let recorders = &find("StatefulSet", "live-recorder")?["spec"];
    let pod = &recorders["template"]["spec"];
    ensure!(pod["containers"][0]["args"][2] == "/etc/tidewater/recorder.toml");
    ensure!(recorders["volumeClaimTemplates"][0]["metadata"]["name"] == "data");
    ensure!(!pod["volumes"].to_string().contains(r#""data""#), "{}", pod["volumes"]);
    // The job reads the same configuration, which is invalid without credentials.
    ensure!(find("CronJob", "live-backup")?.to_string().contains("S3__SECRET_KEY"));
    Ok(())
}

async fn objects(values: &str) -> Result<Vec<Value>> {
    let rendered = helm(&["template", "live"], values).await?;
    Ok(serde_json::from_str(&python(TO_JSON, &rendered).await?)?)
}

async fn check_workloads(objects: &[Value], count: usize) -> Result<()> {
    let config = objects.iter().find(|object| object["kind"] == "ConfigMap");
    let config = &config.context("a ConfigMap")?["data"];
    let is_workload =
        |object: &&Value| object["kind"] == "StatefulSet" || object["kind"] == "Deployment";
    let workloads: Vec<_> = objects.iter().filter(is_workload).collect();
    ensure!(workloads.len() == count, "{} workloads", workloads.len());
    for workload in workloads {
        let pod = format!("{}-0", workload["metadata"]["name"].as_str().context("a name")?);
        let container = &workload["spec"]["template"]["spec"]["containers"][0];
        let path = container["args"][2].as_str().context("run --config FILE")?;
        let name = path.rsplit('/').next().unwrap_or_default();
        let text = config[name].as_str().with_context(|| format!("{name} in the ConfigMap"))?;

        let dir = tempfile::tempdir()?;
        let certs = dir.path().join("certs").to_string_lossy().into_owned();
        let here = |text: &str| {
            let folder = format!("{certs}/");
            let text = text.replace("/certs/", &folder).replace("/ca/", &folder);
            text.replace("/store/token", &format!("{certs}/ca.pem"))
        };
        for arguments in [&["init", "--dir", &certs][..], &["node", "--dir", &certs, &pod]] {
            let made =
                Command::new(process::binary()).arg("certs").args(arguments).output().await?;
            ensure!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        }
        let file = dir.path().join(name);
        fs::write(&file, here(text))?;
        let variables = environment(container, &pod).context("names and values")?;
        let variables = variables.iter().map(|(name, value)| (name, here(value)));
        let mut command = Command::new(process::binary());
        let checked =
            command.arg("check-config").arg(&file).env_clear().envs(variables).output().await?;
        let said = [checked.stdout, checked.stderr].concat();
        ensure!(checked.status.success(), "{pod}: {}", String::from_utf8_lossy(&said));
    }
    Ok(())
}
