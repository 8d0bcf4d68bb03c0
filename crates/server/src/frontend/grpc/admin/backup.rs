//! The `Backup` service.

use kvorum_cluster::BackupRecord;
use kvorum_wire::v1;
use tonic::{Request, Response, Status};

use super::{AdminService, timeout};
use crate::api::admin::{AdminError, Imported};
use crate::codec::backup::{backup_to_wire, decode_users, encode_users};

type Reply<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl v1::backup_server::Backup for AdminService {
    async fn record_backup(
        &self,
        request: Request<v1::RecordBackupRequest>,
    ) -> Reply<v1::RecordBackupResponse> {
        let admin = self.admin(&request);
        let v1::RecordBackupRequest { id, started_ms, ended_ms, now_ms, timeout_ms } =
            request.into_inner();
        let backup = BackupRecord::new(&id, started_ms, ended_ms);
        let recorded = admin.record_backup(backup, now_ms, timeout(timeout_ms)).await;
        recorded?;
        Ok(Response::new(v1::RecordBackupResponse {}))
    }

    async fn show_last_backup(
        &self,
        request: Request<v1::ShowLastBackupRequest>,
    ) -> Reply<v1::ShowLastBackupResponse> {
        let admin = self.admin(&request);
        let last_backup = admin.last_backup()?.map(|it| with_age(&it, admin.unix_ms()));
        Ok(Response::new(v1::ShowLastBackupResponse { last_backup }))
    }

    async fn export_users(
        &self,
        request: Request<v1::ExportUsersRequest>,
    ) -> Reply<v1::ExportUsersResponse> {
        let security = self.admin(&request).export_users().await?;
        Ok(Response::new(v1::ExportUsersResponse { users: encode_users(&security) }))
    }

    async fn import_users(
        &self,
        request: Request<v1::ImportUsersRequest>,
    ) -> Reply<v1::ImportUsersResponse> {
        let admin = self.admin(&request);
        let v1::ImportUsersRequest { users, replace, dry_run, timeout_ms } = request.into_inner();
        let exported = decode_users(&users).map_err(|bad| AdminError::invalid(bad.to_string()))?;
        let imported = match dry_run {
            true => admin.plan_import(exported, replace),
            false => admin.import_users(exported, replace, timeout(timeout_ms)).await,
        };
        let Imported { import, lacks_tls, unconfirmed } = imported?;
        Ok(Response::new(v1::ImportUsersResponse {
            added: texts(import.added()),
            replaced: texts(import.replaced()),
            kept: texts(import.kept()),
            audited: [texts(import.audited()), texts(import.audited_writes())].concat(),
            restores_anonymous: import.restores_anonymous(),
            requires_tls: import.requires_tls(),
            lacks_tls,
            unconfirmed,
        }))
    }

    async fn raise_version_floor(
        &self,
        request: Request<v1::RaiseVersionFloorRequest>,
    ) -> Reply<v1::RaiseVersionFloorResponse> {
        let admin = self.admin(&request);
        let v1::RaiseVersionFloorRequest { keyspace, version, timeout_ms } = request.into_inner();
        let raised = admin.raise_version_floor(keyspace.into(), version, timeout(timeout_ms)).await;
        let version_floor = raised?;
        Ok(Response::new(v1::RaiseVersionFloorResponse { version_floor }))
    }
}

pub(super) fn with_age(backup: &BackupRecord, now_ms: u64) -> v1::LastBackup {
    v1::LastBackup { age_ms: backup.age_ms(now_ms), ..backup_to_wire(backup) }
}

fn texts(items: &[impl ToString]) -> Vec<String> {
    items.iter().map(ToString::to_string).collect()
}
