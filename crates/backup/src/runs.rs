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
    part: Part,
    /// Newest first.
    runs: Vec<RunReader<'a>>,
}

struct RunReader<'a> {
    objects: std::slice::Iter<'a, ObjectRef>,
    /// The name of the current object.
    name: &'a str,
    /// Its undecoded entries.
    rest: Bytes,
    head: Option<(Token, Entry)>,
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
        let reader = |run: &'a Run| {
            let objects = if part == Part::Keys { &run.keys } else { &run.values };
            RunReader { objects: objects.iter(), name: "", rest: Bytes::new(), head: None }
        };
        Self { repository, keyspace, part, runs: runs.iter().rev().map(reader).collect() }
    }

    pub(crate) async fn next(&mut self) -> Result<Option<(Token, Entry)>, Error> {
        loop {
            for run in &mut self.runs {
                while run.head.is_none()
                    && run.rest.is_empty()
                    && let Some(object) = run.objects.next()
                {
                    (run.name, run.rest) = (&object.name, self.repository.read_data(object).await?);
                }
                if run.head.is_none() && !run.rest.is_empty() {
                    let entry = decode(self.part, run.name, &mut run.rest)?;
                    run.head = Some((Token::of(self.keyspace, &entry.key), entry));
                }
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

/// Takes the first entry off the content of the object `name`.
pub(crate) fn decode(part: Part, name: &str, content: &mut Bytes) -> Result<Entry, Error> {
    Entry::decode(part, content)
        .ok_or_else(|| Error::damaged(name, "is damaged: it has a malformed entry"))
}
