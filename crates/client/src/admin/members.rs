//! Asking every member about itself: what only it can tell.

use std::sync::Arc;

use tokio::task::JoinSet;

use crate::routing::node::Node;
use crate::{Client, Error, Member};

/// A member that did not tell.
#[derive(Debug, Clone)]
pub struct Unanswered {
    /// Its name.
    pub name: String,
    /// Its state, as [`Member::state`].
    pub state: String,
    /// Why it did not.
    pub error: Error,
}

impl Unanswered {
    /// Whether the member is up, joining or leaving, and so should have responded.
    #[must_use]
    pub fn is_live(&self) -> bool {
        is_live(&self.state)
    }
}

/// Whether a member in this state should respond.
pub(crate) fn is_live(state: &str) -> bool {
    matches!(state, "up" | "joining" | "leaving")
}

impl Client {
    /// The members that have not left.
    pub(crate) async fn present(&self) -> Result<Vec<Member>, Error> {
        let mut members = self.status().await?.members;
        members.retain(|member| member.state != "left");
        Ok(members)
    }

    /// Asks all these members at the same time, each at the address it gives to clients. What they
    /// tell, and who does not, in their order. `ask` gets the number, node and name of each.
    pub(crate) async fn ask_each<T, F>(
        &self,
        members: Vec<Member>,
        ask: impl Fn(usize, Arc<Node>, String) -> F,
    ) -> (Vec<T>, Vec<Unanswered>)
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let mut asked = JoinSet::new();
        for (index, member) in members.iter().enumerate() {
            let node = self.core().routes.node(&member.client);
            let told = node.map(|node| ask(index, node, member.name.clone()));
            asked.spawn(async move {
                match told {
                    Ok(told) => (index, told.await),
                    Err(error) => (index, Err(error)),
                }
            });
        }
        let mut told = asked.join_all().await;
        told.sort_by_key(|(index, _)| *index);
        let (mut answers, mut unanswered) = (Vec::new(), Vec::new());
        for (Member { name, state, .. }, (_, told)) in members.into_iter().zip(told) {
            match told {
                Ok(answer) => answers.push(answer),
                Err(error) => unanswered.push(Unanswered { name, state, error }),
            }
        }
        (answers, unanswered)
    }
}
