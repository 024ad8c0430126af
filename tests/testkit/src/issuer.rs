//! An issuer of tokens as an OpenID provider is one: keys at a URL, over TLS, which it changes when it likes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use rustls::ServerConfig;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::addr;
use crate::process::Tidewater;

/// A running issuer; it ends with the test's runtime.
#[derive(Debug, Clone)]
pub struct Issuer {
    /// Its base URL, which is also the `iss` of its tokens.
    pub url: String,
    /// The certificate that signs its own.
    pub ca: PathBuf,
    state: Arc<std::sync::Mutex<State>>,
}

#[derive(Debug)]
struct State {
    id: String,
    key: Ed25519KeyPair,
    is_away: bool,
    asked: usize,
}

fn fresh_key() -> Result<Ed25519KeyPair> {
    let pkcs8 = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).ok().context("random")?;
    Ed25519KeyPair::from_pkcs8(pkcs8.as_ref()).map_err(|error| anyhow::anyhow!("{error}"))
}

impl Issuer {
    /// Starts one whose key has this id; its certificates are made in `dir`.
    ///
    /// # Errors
    /// When it cannot.
    pub async fn start(dir: &Path, id: &str) -> Result<Self> {
        let ip = addr::fresh();
        let certs = dir.join("issuer");
        let folder = certs.to_str().context("a path in UTF-8")?;
        for args in [
            &["certs", "init", "--dir", folder][..],
            &["certs", "node", "id", "--dir", folder, "--host", &ip.to_string()],
        ] {
            let (code, _, error) = Tidewater::command(args).await?;
            ensure!(code == Some(0), "{args:?}: {error}");
        }
        let chain = CertificateDer::pem_file_iter(certs.join("id.pem"))?;
        let chain = chain.collect::<Result<Vec<_>, _>>()?;
        let key = PrivateKeyDer::from_pem_file(certs.join("id.key"))?;
        let provider = wire::crypto_provider();
        let tls = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, key)?;
        let tls = TlsAcceptor::from(Arc::new(tls));
        let listener = TcpListener::bind((ip, 0)).await?;
        let url = format!("https://{}", listener.local_addr()?);
        let state = State { id: id.to_owned(), key: fresh_key()?, is_away: false, asked: 0 };
        let issuer = Self { url, ca: certs.join("ca.pem"), state: Arc::new(state.into()) };
        let serving = issuer.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let (issuer, tls) = (serving.clone(), tls.clone());
                // An error with one caller does not concern the rest.
                tokio::spawn(async move { issuer.answer(socket, tls).await });
            }
        });
        Ok(issuer)
    }

    async fn answer(&self, socket: TcpStream, tls: TlsAcceptor) -> Result<()> {
        if self.with(|state| state.is_away) {
            return Ok(());
        }
        let mut socket = tls.accept(socket).await?;
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(socket.read_u8().await?);
        }
        let body = if head.starts_with(b"GET /.well-known/openid-configuration ") {
            json!({"issuer": self.url, "jwks_uri": format!("{}/keys", self.url)}).to_string()
        } else {
            self.with(|state| state.asked += 1);
            self.jwks()
        };
        let length = body.len();
        let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{body}");
        socket.write_all(answer.as_bytes()).await?;
        Ok(socket.shutdown().await?)
    }

    fn with<T>(&self, f: impl FnOnce(&mut State) -> T) -> T {
        f(&mut self.state.lock().expect("nothing panics under it"))
    }

    /// Its public keys.
    #[must_use]
    pub fn jwks(&self) -> String {
        self.with(|state| {
            let x = URL_SAFE_NO_PAD.encode(state.key.public_key().as_ref());
            let key =
                json!({"kty": "OKP", "crv": "Ed25519", "use": "sig", "kid": state.id, "x": x});
            json!({"keys": [key]}).to_string()
        })
    }

    /// From now on it signs with a new key of this id, and knows the old one no more.
    ///
    /// # Errors
    /// When there is no randomness.
    pub fn rotate(&self, id: &str) -> Result<()> {
        let key = fresh_key()?;
        self.with(|state| (state.id, state.key) = (id.to_owned(), key));
        Ok(())
    }

    /// Whether it leaves requests unanswered.
    pub fn be_away(&self, is_away: bool) {
        self.with(|state| state.is_away = is_away);
    }

    /// Number of requests for its keys.
    #[must_use]
    pub fn asked(&self) -> usize {
        self.with(|state| state.asked)
    }

    /// A token with these claims, and its own `iss`.
    #[must_use]
    pub fn sign(&self, claims: &Value) -> String {
        let id = self.with(|state| state.id.clone());
        self.sign_as(&id, claims)
    }

    /// The same, said to be signed with the key of another id.
    #[must_use]
    pub fn sign_as(&self, id: &str, claims: &Value) -> String {
        let mut claims = claims.clone();
        claims["iss"] = self.url.as_str().into();
        let header = json!({"alg": "EdDSA", "typ": "JWT", "kid": id});
        let parts = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let message = parts.join(".");
        let signature = self.with(|state| state.key.sign(message.as_bytes()));
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature.as_ref()))
    }
}
