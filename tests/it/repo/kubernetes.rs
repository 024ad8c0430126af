//! The chart in `deploy/helm`, rendered without a cluster: every combination of its switches against the schemas of the
//! Kubernetes API, and the configuration of each workload by `tidewater check-config`, as its first pod would see it.
//! `make kubernetes` runs it on a real API server.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::present;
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

/// What the production example leaves out.
const OTHER_BRANCHES: [&str; 3] = [
    "srt.enabled=true,webrtc.enabled=true,networkPolicy.enabled=true,config.srt.passphrase=correct-horse",
    "maintenance=true,api.enabled=true,ingress.enabled=true,ingress.host=live.test",
    "config.events.store=postgres://u:p@db/live,edges.service.loadBalancerClass=x.test/lb",
];

/// Holds each document of a file to the schemas of the oldest and the newest version that the chart is for.
const VALIDATE: &str = "import sys, yaml, kubernetes_validate
for document in filter(None, yaml.safe_load_all(open(sys.argv[1]))):
    if document['apiVersion'].startswith('monitoring.coreos.com/'):
        continue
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

/// Renders the chart with a values file, whose numbers Helm reads as floats, unlike those of `--set`.
async fn render(values: &str) -> Result<String> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, values)?;
    helm(&["template", "live", "--values", &file.path().to_string_lossy()], "").await
}

fn production() -> Result<String> {
    Ok(fs::read_to_string(root().join("deploy/helm/production.yaml"))?)
}

/// Runs Python on a file with this text.
async fn python(script: &str, text: &str) -> Result<String> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, text)?;
    run(Path::new("python3"), &["-c", script, &file.path().to_string_lossy()]).await
}

#[tokio::test]
#[ignore = "needs Helm"]
async fn chart_matches_the_api_schemas() -> Result<()> {
    let mut combinations = vec!["edges.count=2".to_owned()];
    for switch in SWITCHES {
        let with = |values: &String| switch.iter().map(|more| format!("{values},{more}")).collect();
        combinations = combinations.iter().flat_map::<Vec<String>, _>(with).collect();
    }
    combinations.extend(CREDENTIALS.map(|credentials| format!("{RECORDING},{credentials}")));
    combinations.extend(OTHER_BRANCHES.map(str::to_owned));
    // Most documents are the same in most combinations.
    let mut documents = BTreeSet::new();
    documents.extend(render(&production()?).await?.split("\n---\n").map(str::to_owned));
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
            (Some(value), _) => {
                value.replace("$(TIDEWATER_NODE__ID)", pod).replace("$(HOST_IP)", "192.0.2.1")
            }
            (None, Value::Null) => FILLED_IN.to_owned(),
            (None, _) => pod.to_owned(),
        };
        values.insert(variable["name"].as_str()?.to_owned(), value);
    }
    Some(values)
}

#[tokio::test]
#[ignore = "needs Helm"]
async fn configuration_in_chart_is_valid() -> Result<()> {
    check_workloads(&objects("config.hls.part=100ms").await?, 2).await?;
    check_workloads(&objects(OTHER_BRANCHES[0]).await?, 2).await?;
    for credentials in CREDENTIALS {
        check_workloads(&objects(&format!("{RECORDING},{credentials}")).await?, 3).await?;
    }
    check_workloads(&parse(&render(&production()?).await?).await?, 4).await
}

#[tokio::test]
#[ignore = "needs Helm"]
async fn released_values_need_only_released_keys() -> Result<()> {
    let surface = fs::read_to_string(root().join("tests/released/6562e98.surface.txt"))?;
    let released: BTreeSet<_> =
        surface.lines().filter_map(|line| line.strip_prefix("config ")).collect();
    let objects = objects("config.auth.token_secret=secret").await?;
    let files = find(&objects, "ConfigMap", "live-config")?["data"].as_object().context("files")?;
    let lines = files.values().filter_map(Value::as_str).flat_map(str::lines);
    let mut keys: Vec<_> =
        lines.filter_map(|line| Some(line.split_once(" = ")?.0.to_owned())).collect();
    let text = Value::from(objects).to_string();
    let variables =
        text.split(r#""name":"TIDEWATER_"#).skip(1).filter_map(|rest| rest.split('"').next());
    keys.extend(variables.map(|name| name.to_lowercase().replace("__", ".")));
    ensure!(
        ["node.data", "auth.token_secret"].iter().all(|key| keys.iter().any(|it| it == key)),
        "{keys:?}"
    );
    keys.retain(|key| !released.contains(key.as_str()));
    ensure!(keys.is_empty(), "the released image refuses {keys:?}");
    Ok(())
}

#[tokio::test]
#[ignore = "needs Helm"]
async fn numbers_of_a_values_file_stay_integers() -> Result<()> {
    let rendered = render("config: { http: { max_connections: 2000000 } }").await?;
    ensure!(rendered.contains("http.max_connections = 2000000\n"), "{rendered}");
    Ok(())
}

#[tokio::test]
#[ignore = "needs Helm"]
async fn no_secret_key_is_rendered_outside_a_secret() -> Result<()> {
    let page = fs::read_to_string(root().join("docs/reference/configuration.md"))?;
    let rows = page.lines().filter(|row| row.split('|').nth(2) == Some(" secret "));
    let keys: Vec<_> = rows.filter_map(|row| row.split('`').nth(1)).collect();
    ensure!(keys.len() > 10, "only {keys:?}");
    let values: Vec<_> = keys.iter().map(|key| format!("config.{key}={FILLED_IN}")).collect();
    let objects = objects(&format!("transcoders.count=1,{}", values.join(","))).await?;
    for object in &objects {
        ensure!(!object.to_string().contains(FILLED_IN), "add the key to _config.tpl: {object}");
    }
    let secrets = |kind, name| -> Result<BTreeSet<String>> {
        let files = secret_files(&find(&objects, kind, name)?["spec"]["template"]["spec"]);
        Ok(files.into_iter().map(str::to_owned).collect())
    };
    let all: BTreeSet<String> = keys.iter().map(|key| (*key).to_owned()).collect();
    ensure!(secrets("StatefulSet", "live-origin")? == all);
    let edge = secrets("Deployment", "live-edge")?;
    ensure!(edge.contains("auth.token_secret") && !edge.contains("events.store"), "{edge:?}");
    for key in secrets("Deployment", "live-transcoder")? {
        ensure!(key.starts_with("admin.") || key.starts_with("traces."), "a transcoder has {key}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Helm"]
async fn components_append_or_replace_pod_options() -> Result<()> {
    let values = json!({
        "extraEnv": [{ "name": "ALL", "value": "1" }],
        "nodeSelector": { "pool": "all" },
        "origins": {
            "extraEnv": [{ "name": "OWN", "value": "1" }],
            "nodeSelector": { "disk": "ssd" },
        },
    });
    let objects = parse(&render(&values.to_string()).await?).await?;
    let origin = &find(&objects, "StatefulSet", "live-origin")?["spec"]["template"]["spec"];
    let edge = &find(&objects, "Deployment", "live-edge")?["spec"]["template"]["spec"];
    let job = &find(&objects, "CronJob", "live-backup")?["spec"]["jobTemplate"]["spec"];
    ensure!(origin["nodeSelector"] == json!({ "disk": "ssd" }));
    ensure!(edge["nodeSelector"] == json!({ "pool": "all" }));
    ensure!(job["template"]["spec"]["nodeSelector"] == *present(&origin["nodeSelector"])?);
    for (pod, expected) in [(origin, [true, true]), (edge, [true, false])] {
        let variables = environment(&pod["containers"][0], "pod").context("names and values")?;
        ensure!(["ALL", "OWN"].map(|name| variables.contains_key(name)) == expected);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Helm"]
async fn backup_job_leaves_postgresql_out() -> Result<()> {
    for (values, expected) in [
        ("", "control events"),
        ("config.events.store=sqlite:/var/lib/tidewater/gifts.db", "control events"),
        ("config.events.store=postgres://db/live", "control"),
        (r"secretRefs.events\.store.name=db,secretRefs.events\.store.key=uri", "control"),
    ] {
        let objects = objects(values).await?;
        let job = &find(&objects, "CronJob", "live-backup")?["spec"]["jobTemplate"]["spec"];
        let variables = environment(&job["template"]["spec"]["containers"][0], "pod");
        ensure!(variables.context("names and values")?["BACKUPS"] == expected, "{values}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Helm"]
async fn unsafe_or_incomplete_values_are_refused() -> Result<()> {
    for (values, remedy) in [
        ("api.enabled=true,api.service.type=LoadBalancer", "api.tlsSecret"),
        ("ingress.enabled=true", "ingress.host"),
        (r"secretRefs.auth\.secret.name=a,secretRefs.auth\.secret.key=b", "auth.token_secret"),
    ] {
        let rendered = helm(&["template", "live"], values).await;
        ensure!(rendered.is_err_and(|error| error.to_string().contains(remedy)), "{values}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Helm"]
async fn only_pods_with_a_persistent_spool_record() -> Result<()> {
    let objects = objects(&format!("{RECORDING},{}", CREDENTIALS[0])).await?;
    let files = &find(&objects, "ConfigMap", "live-config")?["data"];
    ensure!(files["edge.toml"].to_string().contains("recorder = false"));
    ensure!(files["recorder.toml"].to_string().contains("recorder = true"));
    let recorders = &find(&objects, "StatefulSet", "live-recorder")?["spec"];
    let pod = &recorders["template"]["spec"];
    ensure!(pod["containers"][0]["args"][2] == "/etc/tidewater/recorder.toml");
    ensure!(recorders["volumeClaimTemplates"][0]["metadata"]["name"] == "data");
    ensure!(!pod["volumes"].to_string().contains(r#""data""#), "{}", pod["volumes"]);
    Ok(())
}

async fn objects(values: &str) -> Result<Vec<Value>> {
    parse(&helm(&["template", "live"], values).await?).await
}

async fn parse(rendered: &str) -> Result<Vec<Value>> {
    Ok(serde_json::from_str(&python(TO_JSON, rendered).await?)?)
}

fn find<'a>(objects: &'a [Value], kind: &str, name: &str) -> Result<&'a Value> {
    let is_it = |it: &&Value| it["kind"] == kind && it["metadata"]["name"] == name;
    objects.iter().find(is_it).with_context(|| format!("{kind} {name}"))
}

/// Names of the files in the volume `secrets` of a pod.
fn secret_files(pod: &Value) -> Vec<&str> {
    let volumes = pod["volumes"].as_array().into_iter().flatten();
    let volumes = volumes.filter(|volume| volume["name"] == "secrets");
    let sources = volumes.filter_map(|volume| volume["projected"]["sources"].as_array()).flatten();
    sources.filter_map(|source| source["secret"]["items"][0]["path"].as_str()).collect()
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
        let spec = &workload["spec"]["template"]["spec"];
        let container = &spec["containers"][0];
        let path = container["args"][2].as_str().context("run --config FILE")?;
        let name = path.rsplit('/').next().unwrap_or_default();
        let text = config[name].as_str().with_context(|| format!("{name} in the ConfigMap"))?;

        let dir = tempfile::tempdir()?;
        let certs = dir.path().join("certs").to_string_lossy().into_owned();
        let here = |text: &str| {
            let folder = format!("{certs}/");
            let text = text.replace("/certs/", &folder).replace("/ca/", &folder);
            text.replace("/secrets/", &folder)
                .replace("/words/", &folder)
                .replace("/api/tls.crt", &format!("{certs}/{pod}.pem"))
                .replace("/api/tls.key", &format!("{certs}/{pod}.key"))
                .replace("/store/token", &format!("{certs}/ca.pem"))
        };
        for arguments in [&["init", "--dir", &certs][..], &["node", "--dir", &certs, &pod]] {
            let made =
                Command::new(process::binary()).arg("certs").args(arguments).output().await?;
            ensure!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        }
        for key in secret_files(spec) {
            let secret = if key == "events.store" { "postgres://u@localhost/d" } else { FILLED_IN };
            fs::write(Path::new(&certs).join(key), secret)?;
        }
        fs::write(Path::new(&certs).join("words.txt"), "word\n")?;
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
