//! The Kubernetes API, with the service account of the pod.

use std::path::Path;
use std::time::Duration;

use http::{StatusCode, header};
use node::http::{ClientSettings, client, read_body};
use node::process::chain;
use node::tls::Trust;
use serde_json::Value;

use cli_exit::Failure;

/// The name of this program in `managedFields`.
pub(super) const MANAGER: &str = "selvage-scale";

const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const TIMEOUT: Duration = Duration::from_secs(10);

/// The largest object that etcd stores is smaller.
const OBJECT_MAX: usize = 2 << 20;

/// How often an update is tried, and the pause between. During a rollout the controllers change a Deployment often.
const ATTEMPTS: u32 = 50;
const PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Api {
    client: reqwest::Client,
    server: String,
    namespace: String,
    token: String,
}

impl Api {
    pub(super) fn of_pod() -> Result<Self, Failure> {
        let variable = |name: &str| {
            let missing =
                |_| Failure::Usage(format!("this command runs in a pod: {name} is not set"));
            std::env::var(name).map_err(missing)
        };
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let port = variable("KUBERNETES_SERVICE_PORT")?;
        let read = |name: &str| {
            let path = format!("{ACCOUNT}/{name}");
            let text = std::fs::read_to_string(&path);
            text.map(|text| text.trim().to_owned())
                .map_err(|source| Failure::File { path, source })
        };
        let trust = Trust::from_file(&Path::new(ACCOUNT).join("ca.crt"));
        let settings = ClientSettings {
            trust: Some(trust.map_err(|error| Failure::Unhealthy(chain(&error)))?),
            timeout: Some(TIMEOUT),
            keeps_connections: true,
            ..ClientSettings::default()
        };
        Ok(Self {
            client: client(settings).map_err(|error| Failure::Unhealthy(error.to_string()))?,
            server: match host.contains(':') {
                true => format!("https://[{host}]:{port}"),
                false => format!("https://{host}:{port}"),
            },
            namespace: read("namespace")?,
            token: read("token")?,
        })
    }

    /// The path of an object in the namespace of the pod.
    pub(super) fn path(&self, group: &str, object: &str) -> String {
        format!("/{group}/namespaces/{}/{object}", self.namespace)
    }

    /// Applies the merge patch that `change` makes of an object, unless another client has changed the object meanwhile:
    /// then it starts again. Returns the resulting object.
    pub(super) async fn update(
        &self,
        path: &str,
        change: impl Fn(&Value) -> Option<Value>,
    ) -> Result<Value, Failure> {
        let url = format!("{}{path}", self.server);
        for _ in 0..ATTEMPTS {
            if let Some(object) = self.send(self.client.get(&url)).await? {
                let Some(mut patch) = change(&object) else {
                    return Ok(object);
                };
                patch["metadata"]["resourceVersion"] =
                    object["metadata"]["resourceVersion"].clone();
                let request = self
                    .client
                    .patch(format!("{url}?fieldManager={MANAGER}"))
                    .header(header::CONTENT_TYPE, "application/merge-patch+json")
                    .body(patch.to_string());
                if let Some(object) = self.send(request).await? {
                    return Ok(object);
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
        let why = format!("{path}: Kubernetes refused {ATTEMPTS} attempts");
        Err(Failure::Unhealthy(why))
    }

    /// The object in the answer, or `None` if the request should be repeated.
    async fn send(&self, request: reqwest::RequestBuilder) -> Result<Option<Value>, Failure> {
        let response = request.bearer_auth(&self.token).send().await;
        let response = response.map_err(|error| Failure::NoConnection(chain(&error)))?;
        let status = response.status();
        if matches!(status, StatusCode::CONFLICT | StatusCode::TOO_MANY_REQUESTS) {
            return Ok(None);
        }
        let body = read_body(response, OBJECT_MAX).await;
        let body = body.map_err(|error| Failure::NoConnection(error.to_string()))?;
        let object: Value = serde_json::from_slice(&body).unwrap_or_default();
        if status.is_success() && object["metadata"].is_object() {
            return Ok(Some(object));
        }
        let why = object["message"].as_str().unwrap_or("no object");
        let why = format!("Kubernetes answers {status}: {why}");
        Err(Failure::Unhealthy(why))
    }
}
