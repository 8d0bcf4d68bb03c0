//! Queries every member for state that only the member itself has.

pub(crate) mod state;

use std::sync::Arc;

use tokio::task::JoinSet;

use crate::routing::node::Node;
use crate::{Attempt, Cause, Client, Error, Member};

/// A member that did not respond.
#[derive(Debug, Clone)]
pub struct Unanswered {
    /// The member's name.
    pub name: String,
    /// The member's state, as in [`Member::state`].
    pub state: String,
    /// The failure.
    pub error: Error,
}

impl Unanswered {
    /// Whether the member is up, joining or leaving, and so should have responded.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.member_state().is_live()
    }
}

impl Client {
    /// Returns the members that have not left.
    pub(crate) async fn present(&self) -> Result<Vec<Member>, Error> {
        let mut members = self.admin().status().await?.status.members;
        members.retain(|member| member.state != "left");
        Ok(members)
    }

    /// Returns the node at a member's client address. A node that has not heard from the member
    /// since starting reports `?` or nothing instead.
    pub(crate) fn member_node(&self, name: &str, address: &str) -> Result<Arc<Node>, Error> {
        if !matches!(address, "" | "?") {
            return self.core().routes.node(address);
        }
        let cause: Cause = Arc::new(std::io::Error::other("its address is unknown until it is up"));
        let attempt = Attempt { endpoint: name.to_owned(), cause: cause.clone() };
        Err(Error::Connect { attempts: vec![attempt], source: cause })
    }

    /// Queries the members concurrently, each at its client address. Returns the responses and the
    /// failures, both in member order. `ask` receives each member's index, node and name. Fails
    /// if no member responds and one refuses the user.
    pub(crate) async fn ask_each<T, F>(
        &self,
        members: Vec<Member>,
        ask: impl Fn(usize, Arc<Node>, String) -> F,
    ) -> Result<(Vec<T>, Vec<Unanswered>), Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let mut asked = JoinSet::new();
        for (index, member) in members.iter().enumerate() {
            let node = self.member_node(&member.name, &member.client);
            let response = node.map(|node| ask(index, node, member.name.clone()));
            asked.spawn(async move {
                match response {
                    Ok(response) => (index, response.await),
                    Err(error) => (index, Err(error)),
                }
            });
        }
        let mut response = asked.join_all().await;
        response.sort_by_key(|(index, _)| *index);
        let (mut answers, mut unanswered) = (Vec::new(), Vec::new());
        for (Member { name, state, .. }, (_, response)) in members.into_iter().zip(response) {
            match response {
                Ok(answer) => answers.push(answer),
                Err(error) => unanswered.push(Unanswered { name, state, error }),
            }
        }
        match unanswered.iter().find(|member| member.error.is_denied()) {
            Some(member) if answers.is_empty() => Err(member.error.clone()),
            _ => Ok((answers, unanswered)),
        }
    }
}
