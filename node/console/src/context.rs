//! The state of the console, and the input of a page.

use std::rc::Rc;

use tidelog_client::call;
use tidelog_protocol::security::AclOperation;
use tidelog_service::caller::{Access, Caller};
use tidelog_service::http::Guard;

use super::kafka::Client;
use super::params::Params;
use super::problem::Problem;
use super::schemas::Schemas;
use super::sessions::{Session, Sessions};
use super::worker::{Requester, Worker};

pub(super) struct Console {
    pub(super) guard: Guard,
    pub(super) access: Access,
    pub(super) is_read_only: bool,
    pub(super) worker: Option<Worker>,
    pub(super) schemas: Option<Rc<Schemas>>,
    pub(super) sql: Option<tidelog_sql_client::Client>,
    pub(super) has_authorizer: bool,
    pub(super) sessions: Sessions,
}

/// A request that the guard has admitted.
pub(super) struct Cx {
    pub(super) console: Rc<Console>,
    pub(super) caller: Caller,
    pub(super) session: Rc<Session>,
    /// The parameters in the URL. They name the page's subject, because a form would change line breaks in a name.
    pub(super) query: Params,
    /// The submitted form. Empty for a GET request.
    pub(super) form: Params,
    /// The `Authorization` header, unless it holds a Kafka password.
    pub(super) authorization: Option<String>,
    /// The `Authorization` header in any case. Only a service in this process may get it.
    pub(super) login: Option<String>,
    /// Distinguishes the forms in the response from those on every other page.
    pub(super) nonce: String,
}

impl Cx {
    /// The name of the topic, group or connector that the page is about.
    pub(super) fn name(&self) -> Result<&str, Problem> {
        self.query.required("name")
    }

    pub(super) fn requester(&self) -> Requester<'_> {
        Requester { access: &self.console.access, caller: &self.caller, authorization: self.authorization.clone() }
    }

    /// Returns the topic of the schema registry in this process.
    pub(super) fn registry_topic(&self) -> Option<&str> {
        self.console.schemas.as_ref()?.local_topic()
    }

    pub(super) fn can_write(&self) -> bool {
        !self.console.is_read_only
    }

    pub(super) async fn client(&self) -> Result<Client<'_>, Problem> {
        self.session.clients.lease().await
    }

    /// Returns whether the ACLs allow the user an operation on the cluster. This guards what no broker checks.
    pub(super) async fn may(&self, operation: AclOperation) -> Result<bool, Problem> {
        if !self.console.has_authorizer {
            return Ok(true);
        }
        Ok(self.client().await?.read(call::describe_cluster_rights()).await?.contains(&operation))
    }

    /// Fails unless the user has typed the subject's name, as pages show it.
    pub(super) fn require_confirmation(&self) -> Result<(), Problem> {
        let name = tidelog_html::escape(self.name()?);
        match self.form.text("confirm").trim() == name.trim() {
            true => Ok(()),
            false => Err(Problem::invalid(format!("Nothing was deleted. Type the name {name} to confirm."))),
        }
    }
}
