//! Writes a run, and reads the runs of a segment as one. Both hold one object per run in memory.

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::token::Token;
use bytes::Bytes;

use crate::error::Error;
use crate::format::{Entry, ObjectRef, Part, Run, State, Totals};
use crate::repository::Repository;

/// Writes entries, which must come in order.
pub(crate) struct RunWriter<'a> {
    repository: &'a Repository,
    keyspace: KeyspaceId,
    object_bytes: usize,
    keys: Vec<u8>,
    values: Vec<u8>,
    last: Option<(Token, Bytes)>,
    run: Run,
    totals: Totals,
}

/// The newest entry of each key in some runs, in order, without removed keys.
pub(crate) struct Merged<'a> {
    repository: &'a Repository,
    keyspace: KeyspaceId,
    /// Newest first.
    runs: Vec<RunReader<'a>>,
}

/// Reads one part of one run.
pub(crate) struct RunReader<'a> {
    part: Part,
    objects: std::slice::Iter<'a, ObjectRef>,
    /// The name of the current object.
    name: &'a str,
    /// Its undecoded entries.
    rest: Bytes,
    pub(crate) head: Option<(Token, Entry)>,
}

impl<'a> RunWriter<'a> {
    pub(crate) fn new(
        repository: &'a Repository,
        keyspace: KeyspaceId,
        object_bytes: usize,
    ) -> Self {
        Self {
            repository,
            keyspace,
            object_bytes,
            keys: Vec::new(),
            values: Vec::new(),
            last: None,
            run: Run::default(),
            totals: Totals::default(),
        }
    }

    pub(crate) async fn add(&mut self, entry: Entry) -> Result<(), Error> {
        entry.encode(Part::Keys, &mut self.keys);
        entry.encode(Part::Values, &mut self.values);
        self.totals.add(&entry);
        self.run.bytes += entry.size;
        // A run that is out of order would merge wrongly.
        if self.last.replace((Token::of(self.keyspace, &entry.key), entry.key)) >= self.last {
            return Err(Error::bad_reply());
        }
        self.flush(self.object_bytes).await
    }

    /// The run, unless it has no entry, and its totals.
    pub(crate) async fn finish(mut self) -> Result<(Option<Run>, Totals), Error> {
        self.flush(1).await?;
        Ok((self.last.map(|_| self.run), self.totals))
    }

    /// Writes each buffer that has at least `bytes`.
    async fn flush(&mut self, bytes: usize) -> Result<(), Error> {
        for (buffer, objects) in
            [(&mut self.keys, &mut self.run.keys), (&mut self.values, &mut self.run.values)]
        {
            if buffer.len() >= bytes {
                objects.push(self.repository.write_data(buffer).await?);
                buffer.clear();
            }
        }
        Ok(())
    }
}

impl<'a> Merged<'a> {
    pub(crate) fn new(
        repository: &'a Repository,
        keyspace: KeyspaceId,
        runs: &'a [Run],
        part: Part,
    ) -> Self {
        Self {
            repository,
            keyspace,
            runs: runs.iter().rev().map(|run| RunReader::new(run, part)).collect(),
        }
    }

    pub(crate) async fn next(&mut self) -> Result<Option<(Token, Entry)>, Error> {
        loop {
            for run in &mut self.runs {
                run.fill(self.repository, self.keyspace).await?;
            }
            match self.take_first() {
                Some((_, entry)) if entry.state == State::Removed => {}
                first => return Ok(first),
            }
        }
    }

    /// Takes the first key off all runs, and returns its newest entry.
    fn take_first(&mut self) -> Option<(Token, Entry)> {
        let heads = self.runs.iter().enumerate().filter_map(|(index, run)| {
            run.head.as_ref().map(|(token, entry)| (*token, &entry.key, index))
        });
        let (_, _, newest) = heads.min()?;
        let (token, entry) = self.runs.get_mut(newest)?.head.take()?;
        for run in &mut self.runs {
            run.head.take_if(|(_, older)| older.key == entry.key);
        }
        Some((token, entry))
    }
}

impl<'a> RunReader<'a> {
    pub(crate) fn new(run: &'a Run, part: Part) -> Self {
        let objects = if part == Part::Keys { &run.keys } else { &run.values };
        Self { part, objects: objects.iter(), name: "", rest: Bytes::new(), head: None }
    }

    /// Reads the next entry into `head`, if that is empty. After an error it continues with the next object.
    pub(crate) async fn fill(
        &mut self,
        repository: &Repository,
        keyspace: KeyspaceId,
    ) -> Result<(), Error> {
        while self.head.is_none()
            && self.rest.is_empty()
            && let Some(object) = self.objects.next()
        {
            self.name = &object.name;
            self.rest = repository.read_data(object).await?;
        }
        if self.head.is_none() && !self.rest.is_empty() {
            let entry =
                decode(self.part, self.name, &mut self.rest).inspect_err(|_| self.rest.clear())?;
            self.head = Some((Token::of(keyspace, &entry.key), entry));
        }
        Ok(())
    }
}

/// Takes the first entry off the content of the object `name`.
pub(crate) fn decode(part: Part, name: &str, content: &mut Bytes) -> Result<Entry, Error> {
    Entry::decode(part, content)
        .ok_or_else(|| Error::damaged(name, "is damaged: it has a malformed entry"))
}
