//! From the command line to a connected client.
//!
//! 1. Find the profile: `--profile`, `ATOLL_PROFILE`, `./.atoll/client.toml`, the user's configuration folder (SDK).
//! 2. Put what the command line says on top of it.
//! 3. Connect as the client; or as the admin where a command changes the cluster, or needs a keyspace that is closed to the client.

use atoll_client::{Client, ErrorKind, ProfileError, ProfileFile, Role, find_profile};
use atoll_protocol::ids::Name;

use super::common::ConnectArgs;
use super::exit::Error;

/// Connects as the admin if the profile has one, else as the client: what that may do is for the cluster to say.
///
/// # Errors
/// As [`connect`].
pub(super) async fn connect_as_admin_if_possible(args: &ConnectArgs) -> Result<Client, Error> {
    match connect(args, Role::Admin).await {
        Err(Error::Profile(ProfileError::NoAdmin)) => connect(args, Role::Client).await,
        // Profiles are copied without the admin's key.
        Err(Error::Client { error, .. }) if error.kind() == ErrorKind::Auth => {
            connect(args, Role::Client).await
        }
        client => client,
    }
}

/// Connects as the client. If that does not see `keyspace`, connects as the profile's admin instead: grants must not lock the operator out.
///
/// # Errors
/// As [`connect`].
pub(super) async fn connect_for(args: &ConnectArgs, keyspace: &Name) -> Result<Client, Error> {
    connect_for_all(args, std::slice::from_ref(keyspace)).await
}

/// Like [`connect_for`], for a command that needs all of `keyspaces`.
///
/// # Errors
/// As [`connect`].
pub(super) async fn connect_for_all(
    args: &ConnectArgs,
    keyspaces: &[Name],
) -> Result<Client, Error> {
    let client = connect(args, Role::Client).await?;
    let has_admin = || {
        Ok::<_, ProfileError>(
            ProfileFile::load(&find_profile(args.profile.as_deref())?)?.admin.is_some(),
        )
    };
    let is_hidden = has_admin()?
        && client.keyspaces().await.is_ok_and(|visible| {
            keyspaces.iter().any(|name| visible.iter().all(|definition| definition.name != *name))
        });
    Ok(if is_hidden { elevated(client, args).await } else { client })
}

/// Connects as the client, whose certificate must be valid, and then as the profile's admin if possible: for reports on all keyspaces.
///
/// # Errors
/// As [`connect`].
pub(super) async fn connect_for_reports(args: &ConnectArgs) -> Result<Client, Error> {
    Ok(elevated(connect(args, Role::Client).await?, args).await)
}

/// The admin's connection in place of `client`, if there can be one.
async fn elevated(client: Client, args: &ConnectArgs) -> Client {
    let Ok(admin) = connect(args, Role::Admin).await else { return client };
    client.close().await;
    admin
}

/// Connects to the cluster that `args` and the profile name.
///
/// # Errors
/// There is no usable profile, the certificates do not fit, or no node answers.
pub(super) async fn connect(args: &ConnectArgs, role: Role) -> Result<Client, Error> {
    let path = find_profile(args.profile.as_deref())?;
    let file = ProfileFile::load(&path)?;
    let mut builder = Client::from_profile(&file, role)?;
    if let Some(dc) = &args.dc {
        builder = builder.dc(dc.to_string());
    }
    if let Some(deadline) = args.deadline {
        builder = builder.deadline(deadline).connect_timeout(deadline);
    }
    let client = builder.connect().await.map_err(Error::read)?;
    if args.deadline.is_none() && client.node_count() == 1 {
        // A lone node holds requests for some seconds at its first start, longer than the default deadline of a get or put. This
        // request has the deadline of an operator command. If it fails, the command's own request reports why.
        let _ = client.keyspace_reports().await;
    }
    Ok(client)
}
