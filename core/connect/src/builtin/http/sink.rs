//! Sends records, one request after the other, and repeats what was not answered well.
//!
//! A request that is refused as a whole is sent again in halves, until the record is found that is the reason: the others arrive.

use std::collections::VecDeque;

use tidelog_spi::contract::{Class, FromConnector, Refused, SinkRecord, ToConnector};

use super::{Answer, Fate, Letter, Patience, Target, Web};
use crate::builtin::Next;
use crate::time::Duration;

/// The longest pause between two requests.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Records that were put together.
#[derive(Debug)]
struct Put {
    id: u64,
    /// Those that are not done with.
    records: Vec<SinkRecord>,
    refused: Vec<Refused>,
}

/// See the module.
#[derive(Debug)]
pub(in crate::builtin) struct Sink {
    target: Target,
    patience: Patience,
    puts: VecDeque<Put>,
    flushes: bool,
    /// How often the request was repeated that is under way.
    tries: u32,
    /// The most records of a request, since a larger one was refused.
    most: usize,
    /// Which of its servers is asked: the next, once one has not answered.
    server: usize,
}

impl Sink {
    pub(in crate::builtin) fn new(target: Target, patience: Patience) -> Self {
        Self { target, patience, puts: VecDeque::new(), flushes: false, tries: 0, most: usize::MAX, server: 0 }
    }

    /// Takes what it is told, and sends a request at most. Whoever is told something while a server rests asks it at once.
    pub(in crate::builtin) fn step(
        &mut self,
        web: &mut dyn Web,
        told: Vec<ToConnector>,
        out: &mut Vec<FromConnector>,
    ) -> Next {
        for message in told {
            match message {
                ToConnector::Open { .. } => out.push(FromConnector::Opened),
                ToConnector::Put { id, records } => {
                    self.puts.push_back(Put { id, records, refused: Vec::new() });
                }
                ToConnector::Flush => self.flushes = true,
                ToConnector::Close => {
                    out.push(FromConnector::Closed);
                    return Next::End;
                }
                ToConnector::Credit { .. } | ToConnector::Committed { .. } => {
                    return fail(Class::Bug, "a sink was told to read".to_owned(), out);
                }
            }
        }
        let Some(put) = self.puts.front_mut() else {
            if std::mem::take(&mut self.flushes) {
                out.push(FromConnector::Flushed);
            }
            return Next::Listen;
        };
        if put.records.is_empty() {
            put.refused.sort_by(|a, b| (&a.place, a.offset).cmp(&(&b.place, b.offset)));
            out.push(FromConnector::Accepted { id: put.id, refused: std::mem::take(&mut put.refused) });
            self.puts.pop_front();
            return Next::Work;
        }
        let letter = self.target.letter(&put.records, self.most, self.server);
        let (answer, pause) = match &letter.request {
            None => (Answer::Each(Vec::new()), None),
            Some(request) => match web.ask(request) {
                Ok(response) => {
                    let response = response.discreet(request);
                    (self.target.judge(&response), response.pause)
                }
                Err(why) => {
                    // Perhaps it is too much for the time that an answer may take.
                    (self.most, self.server) = ((letter.items.len() / 2).max(1), self.server.wrapping_add(1));
                    (Answer::All(Fate::Again(why)), None)
                }
            },
        };
        self.take(&letter, answer, pause, out)
    }

    /// Counts what became of the records of a request.
    fn take(&mut self, letter: &Letter, answer: Answer, pause: Option<Duration>, out: &mut Vec<FromConnector>) -> Next {
        let fates = match answer {
            // One of them is the reason, or they are too many.
            Answer::All(Fate::Refused(_)) if letter.items.len() > 1 => {
                self.most = letter.items.len() / 2;
                return Next::Work;
            }
            Answer::All(fate) => vec![fate; letter.items.len()],
            Answer::Each(fates) if fates.len() == letter.items.len() => fates,
            Answer::Each(fates) => {
                let why = format!("the server answered for {} records of {}", fates.len(), letter.items.len());
                vec![Fate::Again(why); letter.items.len()]
            }
        };
        let mut refused = letter.refused.clone();
        let put = self.puts.front_mut().expect("its records were sent");
        let keeps_order = self.target.keeps_order(&put.records[..letter.covers]);
        let (mut done, mut again, mut late) = (letter.covers, Vec::new(), None);
        for (item, fate) in letter.items.iter().zip(fates) {
            match fate {
                Fate::Done => {}
                Fate::Refused(why) => refused.push((*item, why)),
                Fate::Ignored(why) => out.push(FromConnector::Note(format!("a record is left out: {why}"))),
                Fate::Never(why) => return fail(Class::Config, why, out),
                Fate::Again(why) => {
                    late.get_or_insert(why);
                    if keeps_order {
                        // What follows is sent again with it.
                        done = *item;
                        break;
                    }
                    again.push(*item);
                }
            }
        }
        refused.retain(|(item, _)| *item < done);
        put.refused.extend(refused.into_iter().map(|(item, why)| {
            let record = &put.records[item];
            Refused { place: record.place.clone(), offset: record.offset, why }
        }));
        if done > again.len() {
            self.tries = 0;
        }
        let mut items = 0..;
        put.records.retain(|_| items.next().is_some_and(|item| item >= done || again.binary_search(&item).is_ok()));
        let Some(why) = late else {
            self.most = self.most.saturating_mul(2);
            return Next::Work;
        };
        if self.tries >= self.patience.retries {
            return fail(Class::Retriable, why, out);
        }
        let next = Duration(self.patience.pause.0 << self.tries.min(16)).min(PAUSE_MAX);
        self.tries += 1;
        Next::Look(pause.map_or(next, |pause| pause.max(next)).min(PAUSE_MAX))
    }
}

fn fail(class: Class, why: String, out: &mut Vec<FromConnector>) -> Next {
    out.push(FromConnector::Failed { class, why });
    Next::End
}
