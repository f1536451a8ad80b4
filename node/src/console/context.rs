//! The state of the console, and the input of a page.

use std::rc::Rc;

use super::history::History;
use super::kafka::{Client, Pool};
use super::params::Params;
use super::problem::Problem;
use super::worker::Worker;
use crate::http_guard::Guard;

pub(super) struct Console {
    pub(super) guard: Guard,
    pub(super) is_read_only: bool,
    pub(super) worker: Option<Worker>,
    pub(super) clients: Pool,
    pub(super) history: History,
}

/// A request that the guard has admitted.
pub(super) struct Cx {
    pub(super) console: Rc<Console>,
    /// The parameters in the URL. They name the page's subject, because a form would change line breaks in a name.
    pub(super) query: Params,
    /// The submitted form. Empty for a GET request.
    pub(super) form: Params,
    /// The `Authorization` header.
    pub(super) authorization: Option<String>,
}

impl Cx {
    /// The name of the topic, group or connector that the page is about.
    pub(super) fn name(&self) -> Result<&str, Problem> {
        self.query.required("name")
    }

    pub(super) fn can_write(&self) -> bool {
        !self.console.is_read_only
    }

    pub(super) async fn client(&self) -> Result<Client<'_>, Problem> {
        self.console.clients.lease().await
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
