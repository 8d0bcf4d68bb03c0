//! Queries every member for state that only the member itself has.

pub(crate) mod route;
pub(crate) mod state;

use tokio::task::JoinSet;

use self::route::MemberRoute;
use crate::{Client, Error, Member};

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

    /// Queries the members concurrently. Returns the responses and the failures, both in member
    /// order. `ask` receives each member's index and route. Fails if no member responds and one
    /// refuses the user.
    pub(crate) async fn ask_each<T, F>(
        &self,
        members: Vec<Member>,
        ask: impl Fn(usize, MemberRoute) -> F,
    ) -> Result<(Vec<T>, Vec<Unanswered>), Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let mut asked = JoinSet::new();
        for (index, member) in members.iter().enumerate() {
            let response = ask(index, MemberRoute::new(self, &member.name, &member.client));
            asked.spawn(async move { (index, response.await) });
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
