//! Session tokens, and web identity against a mock of STS.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use store::{Credentials, Store, WebIdentity};
use time::OffsetDateTime;

use crate::mock::{Mock, Reply, error, keys, ok};

/// Credentials for an hour, named after the token; a refusal for the token `bad`.
fn issue(form: &str) -> Reply {
    let token = form.rsplit_once("WebIdentityToken=").unwrap_or_default().1;
    if token == "bad" {
        return (400, format!("<ErrorResponse>{}</ErrorResponse>", error(0, "ExpiredToken").1));
    }
    let end = OffsetDateTime::now_utc() + Duration::from_secs(3600);
    let (hour, minute, second) = end.to_hms();
    ok(&format!(
        "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
         <AccessKeyId>id-{token}</AccessKeyId><SecretAccessKey>secret</SecretAccessKey>\
         <SessionToken>session-{token}</SessionToken>\
         <Expiration>{}T{hour:02}:{minute:02}:{second:02}Z</Expiration>\
         </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>",
        end.date()
    ))
}

fn store(s3: &Mock, sts: &Mock, token_file: &Path) -> Result<Store> {
    let identity = WebIdentity {
        token_file: token_file.into(),
        role_arn: "arn:aws:iam::1:role/r".into(),
        endpoint: sts.url.clone(),
    };
    s3.store_with("", Credentials::WebIdentity(identity))
}

async fn pass(minutes: u64) {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(60 * minutes)).await;
    tokio::time::resume();
}

#[tokio::test]
async fn session_token_is_signed_and_never_quoted() -> Result<()> {
    let s3 = Mock::start(|_| error(400, "ExpiredToken")).await?;
    let failure = s3.store_with("", keys(Some("quoted-token")))?.get("a").await.unwrap_err();
    let (failure, request) = (failure.to_string(), s3.take().remove(0));
    assert_eq!(request.header("x-amz-security-token"), "quoted-token");
    assert!(request.header("authorization").contains("x-amz-security-token"));
    assert!(failure.contains("ExpiredToken") && !failure.contains("quoted-token"), "{failure}");
    assert!(s3.store_with("", keys(Some("two\nlines"))).is_err());
    Ok(())
}

#[tokio::test]
async fn web_identity_is_renewed_before_it_expires() -> Result<()> {
    let (s3, sts) = (Mock::start(|_| ok("")).await?, Mock::start(|it| issue(&it.body)).await?);
    let file = tempfile::NamedTempFile::new()?;
    let store = store(&s3, &sts, file.path())?;
    let session = async || {
        store.get("a").await?;
        anyhow::Ok(s3.take().pop().unwrap().header("x-amz-security-token").to_owned())
    };

    fs::write(&file, "one\n")?;
    tokio::try_join!(store.get("a"), store.get("b"), store.get("c"))?;
    assert!(s3.take()[0].header("authorization").contains("Credential=id-one/"));
    let calls = sts.take();
    assert_eq!(calls.len(), 1);
    assert!(calls[0].body.starts_with("Action=AssumeRoleWithWebIdentity&"));
    assert!(calls[0].body.contains("&RoleArn=arn%3Aaws%3Aiam%3A%3A1%3Arole%2Fr&"));

    fs::write(&file, "two")?;
    pass(29).await;
    assert_eq!(session().await?, "session-one");
    pass(2).await;
    assert_eq!(session().await?, "session-two");

    // Failed renewals do no harm until the credentials expire.
    fs::write(&file, "bad")?;
    pass(45).await;
    assert_eq!(session().await?, "session-two");
    pass(16).await;
    let failure = session().await.unwrap_err().to_string();
    assert_eq!(failure, "no credentials: STS responded with 400 ExpiredToken");
    assert!(s3.take().is_empty());

    fs::write(&file, "three")?;
    pass(1).await;
    assert_eq!(session().await?, "session-three");
    Ok(())
}

#[tokio::test]
async fn missing_token_file_is_named() -> Result<()> {
    let (mock, dir) = (Mock::start(|_| ok("")).await?, tempfile::tempdir()?);
    let failure = store(&mock, &mock, &dir.path().join("absent"))?.list("").await.unwrap_err();
    assert!(failure.to_string().contains("absent"), "{failure}");
    assert!(mock.take().is_empty());
    Ok(())
}
