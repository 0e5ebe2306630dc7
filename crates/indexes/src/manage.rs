//! The commands that change the catalog: `FT.CREATE`, `FT.ALTER`, `FT.DROPINDEX` and those of aliases.

use std::sync::Arc;

use coterie_config::acl::Access;
use coterie_executor::admission::region::check_primary;
use coterie_executor::metadata::indexes::{IndexName, SearchMetadata, StoredIndex};
use coterie_executor::node::Node;
use coterie_executor::session::{Origin, Session};
use coterie_executor::{
    CommandError, CommandResult, Control, Deferred, Pipeline, catalog, execute,
};
use coterie_protocol::{DatabaseId, OwnedRequest, Request};
use coterie_search::{Definition, InfoValue, Source};

use crate::access::{Permissions, READ};
use crate::live::LiveIndex;
use crate::query::{find_latest, prepare};
use crate::question::Answers;
use crate::{find, items, no_such_index, parse_stored, refusal, skipped};

pub(crate) type Outcome = Result<Option<Deferred>, CommandError>;

/// Number of documents that `DD` deletes in one pipeline.
const DELETED_TOGETHER: usize = 1024;

/// Clients compare this whole line.
const EXISTS: CommandError = CommandError::line("Index already exists");
const WOULD_SKIP: CommandError = CommandError::line(
    "ERR SKIPINITIALSCAN can't leave out existing keys, because all replicas must find the same documents. \
     Omit it to index them, or exclude them with PREFIX or FILTER",
);
const WOULD_KEEP: CommandError = CommandError::line(
    "ERR SKIPINITIALSCAN can't leave out existing keys, because all replicas must find the same documents. \
     Omit it to apply the change to them too",
);
const HAS_SKIPPED_KEYS: CommandError = CommandError::line(
    "ERR This index also has the keys that SKIPINITIALSCAN was to leave out, so its documents can't be deleted with it. \
     Use FT.DROPINDEX without DD, and delete the keys yourself",
);

/// A command's response to a change that has been made already. Redis sends its replicas the forms that ignore that.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfDone {
    Fail,
    Ignore,
}

impl IfDone {
    fn refuse(self, error: CommandError) -> CommandResult {
        match self {
            IfDone::Fail => Err(error),
            IfDone::Ignore => Ok(()),
        }
    }
}

/// A client's request for a change, which outlives its call.
struct Change {
    database: DatabaseId,
    request: OwnedRequest,
    permissions: Permissions,
    if_done: IfDone,
}

/// The state that a change is drafted from.
pub(crate) struct Draft<'d> {
    pub node: &'d Node,
    pub metadata: &'d mut SearchMetadata,
    change: &'d Change,
}

impl Change {
    fn of(call: &Control<'_, '_>, if_done: IfDone) -> Change {
        Change {
            database: call.session.origin.database,
            request: call.request.into(),
            permissions: Permissions::of(call),
            if_done,
        }
    }

    async fn make(
        self,
        node: &Arc<Node>,
        edit: impl Fn(&mut Draft<'_>) -> CommandResult + Send + Sync + 'static,
    ) -> Result<Vec<u8>, CommandError> {
        let edit = move |node: &Node, metadata: &mut SearchMetadata| {
            check_primary(node)?;
            let change = &self;
            edit(&mut Draft {
                node,
                metadata,
                change,
            })
        };
        catalog::change(node, edit).await?;
        Ok(b"+OK\r\n".to_vec())
    }
}

pub(crate) fn change(
    call: &Control<'_, '_>,
    if_done: IfDone,
    edit: fn(&mut Draft<'_>) -> CommandResult,
) -> Outcome {
    let (node, change) = (call.node.clone(), Change::of(call, if_done));
    Ok(Some(call.defer_encoded(async move {
        change.make(&node, edit).await
    })))
}

/// The same for a change of an index with `SKIPINITIALSCAN`, which is refused if it has keys to skip.
pub(crate) fn change_skipping(
    call: &Control<'_, '_>,
    edit: fn(&mut Draft<'_>) -> CommandResult,
) -> Outcome {
    // A replication repeats a change that has been made.
    if call.session.origin.is_link {
        return change(call, IfDone::Fail, edit);
    }
    let (node, origin) = (call.node.clone(), call.session.origin.clone());
    let change = Change::of(call, IfDone::Fail);
    Ok(Some(call.defer_encoded(async move {
        let index = find_latest(&node, &origin, change.request.request().arg(1)).await?;
        let would_skip = skipped::has_keys(&node, &origin, &index.definition).await?;
        let edit = move |draft: &mut Draft<'_>| {
            // Its errors come first, as for `FT.CREATE`.
            edit(draft)?;
            if would_skip { Err(WOULD_KEEP) } else { Ok(()) }
        };
        change.make(&node, edit).await
    })))
}

impl<'d> Draft<'d> {
    pub fn request(&self) -> Request<'d> {
        self.change.request.request()
    }

    /// Returns the argument at a place as a name in the database.
    fn name(&self, place: usize) -> IndexName {
        (self.change.database, self.request().arg(place).to_vec())
    }

    /// Returns the index that the argument at a place names, if the user may use it.
    pub fn index(&self, place: usize) -> Result<(IndexName, Definition), CommandError> {
        let name = self.request().arg(place);
        let found = self.metadata.catalog.find(self.change.database, name);
        let (own, stored) = found.ok_or_else(|| no_such_index(name))?;
        let definition = parse_stored(stored)?;
        self.change
            .permissions
            .admit(self.node, &definition, READ)?;
        Ok((own.clone(), definition))
    }

    fn is_taken(&self, place: usize) -> bool {
        let (database, name) = self.name(place);
        self.metadata.catalog.find(database, &name).is_some()
    }

    fn store(&mut self, name: IndexName, definition: &Definition) {
        (self.metadata.catalog_mut().indexes).insert(name, StoredIndex::new(definition.to_args()));
    }
}

/// `FT.CREATE index … SCHEMA …`
pub fn create(call: &mut Control<'_, '_>, if_done: IfDone) -> Outcome {
    let (node, origin) = (call.node.clone(), call.session.origin.clone());
    let change = Change::of(call, if_done);
    // A replication or a restore copies an index that exists. It keeps `SKIPINITIALSCAN`, which then only protects its keys.
    let is_new = if_done == IfDone::Fail && !origin.is_link;
    Ok(Some(call.defer_encoded(async move {
        let arguments = Vec::from_iter(change.request.request().iter().skip(1));
        let mut definition = Definition::parse(&arguments).map_err(refusal)?;
        let would_skip = is_new
            && std::mem::take(&mut definition.skips_initial_scan)
            && skipped::has_keys(&node, &origin, &definition).await?;
        let create = move |draft: &mut Draft<'_>| {
            // Its errors come first: applications create their indexes at each start, and expect that they exist.
            add(draft, &definition)?;
            if would_skip { Err(WOULD_SKIP) } else { Ok(()) }
        };
        change.make(&node, create).await
    })))
}

/// Creates an index that a replication source has described, in place of a different one with its name.
pub fn adopt(call: &mut Control<'_, '_>) -> Outcome {
    change(call, IfDone::Ignore, |draft| {
        let mut open = vec![Vec::new()];
        for token in draft.request().iter().skip(1) {
            let value = match token {
                b"[" => {
                    open.push(Vec::new());
                    continue;
                }
                b"]" => InfoValue::List(open.pop().unwrap_or_default()),
                text => InfoValue::Text(text.get(1..).unwrap_or_default().to_vec()),
            };
            open.last_mut().ok_or(CommandError::Syntax)?.push(value);
        }
        let info = open
            .first()
            .and_then(|it| it.first())
            .ok_or(CommandError::Syntax)?;
        let mut definition = Definition::from_info(info).map_err(refusal)?;
        let name = (draft.change.database, definition.name().to_vec());
        // The source's stream has this option, but its description does not.
        let known = draft
            .metadata
            .catalog
            .indexes
            .get(&name)
            .and_then(|it| parse_stored(it).ok());
        definition.skips_initial_scan |= known.is_some_and(|it| it.skips_initial_scan);
        (draft.metadata.catalog_mut().indexes)
            .retain(|other, it| *other != name || it.arguments == definition.to_args());
        add(draft, &definition)
    })
}

fn add(draft: &mut Draft<'_>, definition: &Definition) -> CommandResult {
    // A temporary index deletes its documents in the end.
    let needed = definition.max_idle().map_or(READ, |_| Access::FULL);
    (draft.change.permissions).admit(draft.node, definition, needed)?;
    let (database, name) = (draft.change.database, definition.name());
    if draft.metadata.catalog.find(database, name).is_some() {
        return draft.change.if_done.refuse(EXISTS);
    }
    draft.store((database, name.to_vec()), definition);
    Ok(())
}

/// `FT.ALTER index [SKIPINITIALSCAN] SCHEMA ADD …`
pub fn alter(call: &mut Control<'_, '_>, if_done: IfDone) -> Outcome {
    let edit = |draft: &mut Draft<'_>| {
        let (name, before) = draft.index(1)?;
        let arguments = Vec::from_iter(draft.request().iter().skip(2));
        let after = before.alter(&arguments, draft.change.if_done == IfDone::Ignore);
        let after = after.map_err(refusal)?;
        if after != before {
            draft.store(name, &after);
        }
        Ok(())
    };
    match if_done == IfDone::Fail && call.request.get(2).is_some_and(skipped::is_option) {
        true => change_skipping(call, edit),
        false => change(call, if_done, edit),
    }
}

/// `FT.DROPINDEX index [DD]`
pub fn drop_index(call: &mut Control<'_, '_>, if_done: IfDone) -> Outcome {
    let deletes = deletes_documents(call.request, false)?;
    drop_with(call, if_done, deletes)
}

/// `FT.DROP index [KEEPDOCS]`
pub fn drop_with_documents(call: &mut Control<'_, '_>, if_done: IfDone) -> Outcome {
    let deletes = deletes_documents(call.request, true)?;
    drop_with(call, if_done, deletes)
}

fn deletes_documents(request: Request<'_>, by_default: bool) -> Result<bool, CommandError> {
    let (mut deletes, mut keeps) = (by_default, false);
    for option in request.iter().skip(2) {
        match &option.to_ascii_uppercase()[..] {
            b"DD" => deletes = true,
            b"KEEPDOCS" | b"_FORCEKEEPDOCS" => keeps = true,
            // Some clients send this in place of no option.
            b"" => {}
            _ => return Err(CommandError::quoting("ERR Unknown argument `", option, "`")),
        }
    }
    Ok(deletes && !keeps)
}

fn drop_with(call: &Control<'_, '_>, if_done: IfDone, deletes: bool) -> Outcome {
    let (node, origin) = (call.node.clone(), call.session.origin.clone());
    // The deletion would follow the transaction, and take its later writes too.
    if deletes && !origin.is_link && call.session.queue.is_some() {
        return Err(CommandError::line(
            "ERR The documents of an index can't be deleted in a transaction. Send this command before MULTI",
        ));
    }
    let change = Change::of(call, if_done);
    Ok(Some(call.defer_encoded(async move {
        // The documents go first, so that the command can be repeated if it fails. A source sends its own deletions.
        if deletes && !origin.is_link {
            delete_documents(&node, origin, &change).await?;
        }
        let remove = |draft: &mut Draft<'_>| {
            if !draft.is_taken(1) {
                return (draft.change.if_done).refuse(no_such_index(draft.request().arg(1)));
            }
            let (gone, _) = draft.index(1)?;
            (draft.metadata.catalog_mut())
                .retain(|database, name| (database, name) != (gone.0, &gone.1[..]));
            Ok(())
        };
        change.make(&node, remove).await
    })))
}

async fn delete_documents(node: &Arc<Node>, origin: Origin, change: &Change) -> CommandResult {
    let index = match find_latest(node, &origin, change.request.request().arg(1)).await {
        Ok(index) => index,
        Err(error) => return change.if_done.refuse(error),
    };
    (change.permissions).admit(node, &index.definition, Access::FULL)?;
    if index.definition.skips_initial_scan {
        return Err(HAS_SKIPPED_KEYS);
    }
    let listed = list_documents(node, &origin, index.clone()).await?;
    delete_all(node, origin, &index, &listed.names).await
}

/// Drops an index, unless a client has reused its name meanwhile.
pub(crate) async fn drop_by_id(node: &Arc<Node>, index: &LiveIndex) -> CommandResult {
    let (id, gone) = (index.id, index.name());
    let remove = move |node: &Node, metadata: &mut SearchMetadata| {
        if metadata
            .catalog
            .indexes
            .get(&gone)
            .is_some_and(|it| it.id == id)
        {
            metadata
                .catalog_mut()
                .retain(|database, name| (database, name) != (gone.0, &gone.1[..]));
        }
        check_primary(node)
    };
    catalog::change(node, remove).await
}

pub(crate) async fn list_documents(
    node: &Arc<Node>,
    origin: &Origin,
    index: Arc<LiveIndex>,
) -> Result<Answers, CommandError> {
    let inquiry = prepare(node, index, OwnedRequest::new(&["keys"]).into()).await?;
    inquiry.ask(node, origin).await?.whole()
}

pub(crate) async fn delete_all(
    node: &Arc<Node>,
    origin: Origin,
    index: &LiveIndex,
    keys: &[Vec<u8>],
) -> CommandResult {
    let source = index.definition.source();
    let deletion = |name: &Vec<u8>| match source {
        Source::Item => {
            let [key, field] = items::split(name);
            OwnedRequest::new(&[&b"HDEL"[..], &key, &field])
        }
        _ => OwnedRequest::new(&[&b"DEL"[..], name]),
    };
    let mut session = Session::of(origin.internal());
    for keys in keys.chunks(DELETED_TOGETHER) {
        let requests = keys.iter().map(deletion);
        let replies = execute(node, &mut session, Pipeline::new(Vec::from_iter(requests))).await;
        if let Some(line) = replies.iter().find_map(|it| it.error().map(<[u8]>::to_vec)) {
            // Any other code would say that nothing was done (I3).
            let before =
                "NOQUORUM The index remains, and only some documents may have been deleted: ";
            return Err(CommandError::quoting(before, &line, ""));
        }
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// `FT.ALIASADD alias index`
pub fn add_alias(call: &mut Control<'_, '_>, if_done: IfDone) -> Outcome {
    change(call, if_done, |draft| {
        if draft.metadata.catalog.aliases.contains_key(&draft.name(1)) {
            return (draft.change.if_done).refuse(CommandError::line("ERR Alias already exists"));
        }
        set_alias(draft)
    })
}

/// `FT.ALIASUPDATE alias index`
pub fn update_alias(call: &mut Control<'_, '_>) -> Outcome {
    change(call, IfDone::Fail, |draft| {
        if draft.is_taken(1) {
            draft.index(1)?;
        }
        set_alias(draft)
    })
}

fn set_alias(draft: &mut Draft<'_>) -> CommandResult {
    let (alias, ((_, index), _)) = (draft.name(1), draft.index(2)?);
    if draft.metadata.catalog.indexes.contains_key(&alias) {
        return Err(CommandError::line(
            "ERR Alias conflicts with an existing index name",
        ));
    }
    draft.metadata.catalog_mut().aliases.insert(alias, index);
    Ok(())
}

/// `FT.ALIASDEL alias`
pub fn delete_alias(call: &mut Control<'_, '_>, if_done: IfDone) -> Outcome {
    change(call, if_done, |draft| {
        let alias = draft.name(1);
        if !draft.metadata.catalog.aliases.contains_key(&alias) {
            return (draft.change.if_done).refuse(CommandError::line("ERR Alias does not exist"));
        }
        draft.index(1)?;
        draft.metadata.catalog_mut().aliases.remove(&alias);
        Ok(())
    })
}

/// `FT.ALIASLIST index`
pub fn list_aliases(call: &mut Control<'_, '_>) -> CommandResult {
    let index = find(call.node, call.session.origin.database, call.request.arg(1))?;
    Permissions::of(call).admit(call.node, &index.definition, READ)?;
    let catalog = call.node.indexes.catalog();
    let aliases = Vec::from_iter(catalog.aliases.iter().filter(|((database, _), name)| {
        *database == index.database && *name == index.definition.name()
    }));
    call.reply.set(aliases.len());
    for ((_, alias), _) in aliases {
        call.reply.bulk(alias);
    }
    Ok(())
}
