//! Pods of Kubernetes that become edges: the token of a pod's service account in place of a join token.
//!
//! In: the token that the kubelet gave a pod for the audience [`AUDIENCE`]. Out: the pod's name, once the API of
//! Kubernetes has confirmed the token and it belongs to the service account of the edges. A token outlives neither its
//! pod nor its hour. Issues no certificate.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use transport::documents::Documents;

use config::{Config, types::Url};

/// Audience for which pods ask for their token: one for another service is refused.
const AUDIENCE: &str = "tidewater";
/// Time limit for an answer of the API.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Checks tokens of pods.
#[derive(Debug, Clone)]
pub struct Pods {
    /// Service account of the edges, as `namespace/name`.
    account: String,
    /// URL of the API.
    api: Url,
    /// Folder with this node's own token and the CA of the API.
    credentials: PathBuf,
}

/// What is read of a `TokenReview` (`authentication.k8s.io/v1`).
#[derive(Deserialize)]
struct Review {
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    authenticated: bool,
    audiences: Vec<String>,
    user: User,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct User {
    username: String,
    extra: Extra,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Extra {
    #[serde(rename = "authentication.kubernetes.io/pod-name")]
    pod_name: Vec<String>,
}

impl Pods {
    /// None unless the configuration names a service account.
    pub fn new(config: &Config) -> Option<Self> {
        let cluster = &config.cluster;
        Some(Self {
            account: cluster.kubernetes_account.clone()?,
            api: cluster.kubernetes_api.clone()?,
            credentials: cluster.kubernetes_credentials.clone(),
        })
    }

    /// Name of the pod that `token` was given to.
    ///
    /// # Errors
    /// When the API does not confirm the token, or does not answer.
    pub async fn name(&self, token: &str) -> anyhow::Result<String> {
        let own = self.credentials.join("token");
        // The kubelet replaces the file every hour.
        let own = tokio::fs::read_to_string(&own)
            .await
            .with_context(|| format!("cannot read {}", own.display()))?;
        let url = self.api.with_path_suffix("/apis/authentication.k8s.io/v1/tokenreviews");
        let question = serde_json::json!({
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenReview",
            "spec": { "token": token, "audiences": [AUDIENCE] },
        });
        let ca = Some(self.credentials.join("ca.crt"));
        let documents = Documents { allow_private: true, ca, timeout: TIMEOUT };
        let bearer = format!("Bearer {}", own.trim());
        let answer = documents.post(&url, Some(&bearer), question.to_string().into()).await;
        let answer = answer.context("the TokenReview request to the Kubernetes API failed")?;
        self.pod(serde_json::from_slice(&answer).context("not a TokenReview")?)
    }

    fn pod(&self, Review { status }: Review) -> anyhow::Result<String> {
        // An API that knows no audiences would let in tokens for other services.
        let is_ours = status.audiences.iter().any(|audience| audience == AUDIENCE);
        ensure!(status.authenticated && is_ours, "Kubernetes did not authenticate the pod's token");
        let account = status.user.username.strip_prefix("system:serviceaccount:");
        let account = account.unwrap_or_default().replacen(':', "/", 1);
        ensure!(
            account == self.account,
            "the service account {account} is not the one configured for edges"
        );
        status.user.extra.pod_name.into_iter().next().context("the token is not bound to a pod")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn pod(status: Value) -> anyhow::Result<String> {
        let pods = Pods {
            account: "live/edge".to_owned(),
            api: "https://api".to_owned().try_into().unwrap(),
            credentials: PathBuf::new(),
        };
        pods.pod(serde_json::from_value(json!({ "status": status })).unwrap())
    }

    #[test]
    fn only_pods_of_the_edges_are_named() {
        let good = json!({
            "authenticated": true,
            "audiences": ["tidewater"],
            "user": {
                "username": "system:serviceaccount:live:edge",
                "groups": ["system:serviceaccounts"],
                "extra": { "authentication.kubernetes.io/pod-name": ["edge-x7k2p"] },
            },
        });
        assert_eq!(pod(good.clone()).unwrap(), "edge-x7k2p");
        for (at, value, reason) in [
            ("/authenticated", json!(false), "did not authenticate"),
            ("/audiences", json!(["vault"]), "did not authenticate"),
            ("/audiences", json!([]), "did not authenticate"),
            ("/user/username", json!("system:serviceaccount:live:default"), "live/default is not"),
            ("/user/username", json!("live:edge"), "is not the one configured for edges"),
            ("/user/extra", json!({}), "is not bound to a pod"),
        ] {
            let mut status = good.clone();
            *status.pointer_mut(at).unwrap() = value;
            let error = pod(status).unwrap_err().to_string();
            assert!(error.contains(reason), "{at}: {error}");
        }
        assert!(pod(json!({ "error": "invalid bearer token" })).is_err());
    }
}
