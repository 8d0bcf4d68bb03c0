//! The `Security` service.

mod convert;

use kvorum_auth::{Change, RateLimits};
use kvorum_wire::v1;
use tonic::{Request, Response, Status};

use super::{AdminService, timeout};
use crate::api::admin::{Admin, AdminError};

type Reply<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl v1::security_server::Security for AdminService {
    async fn who_am_i(&self, request: Request<v1::WhoAmIRequest>) -> Reply<v1::WhoAmIResponse> {
        Ok(Response::new(convert::identity(self.admin(&request).who_am_i()?)))
    }

    async fn status(
        &self,
        request: Request<v1::SecurityStatusRequest>,
    ) -> Reply<v1::SecurityStatusResponse> {
        let admin = self.admin(&request);
        Ok(Response::new(convert::status(admin.node_name(), &admin.security_status()?)))
    }

    async fn list_users(
        &self,
        request: Request<v1::ListUsersRequest>,
    ) -> Reply<v1::ListUsersResponse> {
        let admin = self.admin(&request);
        let (security, now_ms) = (admin.users()?, admin.unix_ms());
        let users = security.users().map(|user| convert::user(user, now_ms)).collect();
        Ok(Response::new(v1::ListUsersResponse { users }))
    }

    async fn show_user(&self, request: Request<v1::ShowUserRequest>) -> Reply<v1::User> {
        let admin = self.admin(&request);
        let user = admin.user(&request.get_ref().name)?;
        Ok(Response::new(convert::user(&user, admin.unix_ms())))
    }

    async fn create_user(
        &self,
        request: Request<v1::CreateUserRequest>,
    ) -> Reply<v1::CreateTokenResponse> {
        let (admin, request) = (self.admin(&request), request.into_inner());
        let rights = convert::rights_from_wire(request.rights)?;
        let limits = request.limits.unwrap_or_default();
        let limits =
            RateLimits::new(Some(limits.requests_per_second), Some(limits.bytes_per_second));
        let (name, ttl_ms) = (request.name.as_str(), lifetime(request.token_ttl_ms));
        let timeout = timeout(request.timeout_ms);
        let issued = admin.create_user(name.into(), (rights, limits), ttl_ms, timeout).await?;
        Ok(Response::new(convert::issued(issued, name, admin.unix_ms())))
    }

    async fn drop_user(
        &self,
        request: Request<v1::DropUserRequest>,
    ) -> Reply<v1::SecurityChangeResponse> {
        let (admin, request) = (self.admin(&request), request.into_inner());
        apply(&admin, Change::DropUser { name: request.name.into() }, None, request.timeout_ms)
            .await
    }

    async fn grant_rights(
        &self,
        request: Request<v1::ChangeRightsRequest>,
    ) -> Reply<v1::SecurityChangeResponse> {
        let (admin, request) = (self.admin(&request), request.into_inner());
        let rights = convert::rights_from_wire(request.rights)?;
        let change = Change::Grant { name: request.user.as_str().into(), rights };
        apply(&admin, change, Some(&request.user), request.timeout_ms).await
    }

    async fn revoke_rights(
        &self,
        request: Request<v1::ChangeRightsRequest>,
    ) -> Reply<v1::SecurityChangeResponse> {
        let (admin, request) = (self.admin(&request), request.into_inner());
        let rights = convert::rights_from_wire(request.rights)?;
        let change = Change::Revoke { name: request.user.as_str().into(), rights };
        apply(&admin, change, Some(&request.user), request.timeout_ms).await
    }

    async fn set_limits(
        &self,
        request: Request<v1::SetLimitsRequest>,
    ) -> Reply<v1::SecurityChangeResponse> {
        let admin = self.admin(&request);
        let v1::SetLimitsRequest { user, requests_per_second, bytes_per_second, timeout_ms } =
            request.into_inner();
        if requests_per_second.or(bytes_per_second).is_none() {
            let message = "there is nothing to change: give a limit on requests or on bytes";
            return Err(AdminError::invalid(message).into());
        }
        let name = user.as_str().into();
        let change = Change::SetLimits { name, requests_per_second, bytes_per_second };
        apply(&admin, change, Some(&user), timeout_ms).await
    }

    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Reply<v1::CreateTokenResponse> {
        let (admin, request) = (self.admin(&request), request.into_inner());
        let (name, ttl_ms) = (request.user.as_str(), lifetime(request.ttl_ms));
        let issued = admin.create_token(name.into(), ttl_ms, timeout(request.timeout_ms)).await?;
        Ok(Response::new(convert::issued(issued, name, admin.unix_ms())))
    }

    async fn revoke_token(
        &self,
        request: Request<v1::RevokeTokenRequest>,
    ) -> Reply<v1::SecurityChangeResponse> {
        let (admin, request) = (self.admin(&request), request.into_inner());
        let id = request.id.parse().map_err(AdminError::from)?;
        let view = admin.view();
        let owner = view.catalog.security().owner(id).map(|(user, _)| &**user.name());
        apply(&admin, Change::RevokeToken { id }, owner, request.timeout_ms).await
    }

    async fn set_audit(
        &self,
        request: Request<v1::SetAuditRequest>,
    ) -> Reply<v1::SecurityChangeResponse> {
        let (admin, request) = (self.admin(&request), request.into_inner());
        let keyspaces = request.keyspaces.parse().map_err(AdminError::from)?;
        let change = Change::Audit { keyspaces, is_on: request.enabled };
        apply(&admin, change, None, request.timeout_ms).await
    }

    async fn audit_writes(
        &self,
        request: Request<v1::AuditWritesRequest>,
    ) -> Reply<v1::SecurityChangeResponse> {
        let (admin, request) = (self.admin(&request), request.into_inner());
        let keyspaces = request.keyspaces.parse().map_err(AdminError::from)?;
        apply(&admin, Change::AuditWrites { keyspaces }, None, request.timeout_ms).await
    }

    async fn require(
        &self,
        request: Request<v1::RequireRequest>,
    ) -> Reply<v1::SecurityChangeResponse> {
        let (admin, request) = (self.admin(&request), request.into_inner());
        let changed = admin.require_security(request.force, timeout(request.timeout_ms)).await?;
        Ok(Response::new(convert::changed(changed, None, admin.unix_ms())))
    }

    async fn relax(&self, request: Request<v1::RelaxRequest>) -> Reply<v1::SecurityChangeResponse> {
        let (admin, request) = (self.admin(&request), request.into_inner());
        let change = Change::Relax { restores_anonymous: !request.tls_only };
        apply(&admin, change, None, request.timeout_ms).await
    }
}

/// Makes a change, and responds with the user that it affects.
async fn apply(
    admin: &Admin,
    change: Change,
    user: Option<&str>,
    timeout_ms: u32,
) -> Reply<v1::SecurityChangeResponse> {
    let changed = admin.change_security(change, timeout(timeout_ms)).await?;
    Ok(Response::new(convert::changed(changed, user, admin.unix_ms())))
}

fn lifetime(ttl_ms: u64) -> Option<u64> {
    (ttl_ms > 0).then_some(ttl_ms)
}
