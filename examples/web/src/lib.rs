//! A kanban board with notes, which several tabs and browsers edit, online and offline.
//!
//! The data is plain Rust, and the relay has a replica of it, too. [`Tab`] is the interface for
//! JavaScript.

use rejoin::persist::{Record, Recovery};
use rejoin::sync::{Config, Link, Transport};
use rejoin::{Anchor, LwwRegister, Map, OrSet, Replica, ReplicaId, Text, record};
use wasm_bindgen::prelude::*;

record! {
    /// A card. Each field is merged on its own.
    #[derive(Debug, Codec)]
    pub struct Card {
        pub title: LwwRegister<String>,
        pub column: LwwRegister<u8>,
        pub tags: OrSet<String>,
    }

    /// The board.
    #[derive(Debug, Codec)]
    pub struct Board {
        /// The cards by their random numbers.
        pub cards: Map<u64, Card>,
        /// A text that everybody can edit at the same time.
        pub notes: Text,
    }
}

/// Returns the settings of links over a WebSocket.
pub fn config() -> Config {
    let mut config = Config::default();
    config.transport = Transport::Ordered;
    config
}

/// The board in one tab: a replica, and its link to the relay.
#[wasm_bindgen]
#[derive(Debug)]
pub struct Tab {
    replica: Replica<Board>,
    link: Link<Board>,
    /// The ends of the selection in the notes.
    selection: [Option<Anchor>; 2],
}

#[wasm_bindgen]
impl Tab {
    /// Opens the board from its stored records. Without any, this is a new replica.
    #[wasm_bindgen(constructor)]
    pub fn new(records: Vec<js_sys::Uint8Array>) -> Result<Tab, JsError> {
        let mut recovery = Recovery::new();
        for record in records {
            recovery.replay(&record.to_vec())?;
        }
        Ok(Tab { replica: recovery.resume(), link: Link::random(config()), selection: [None; 2] })
    }

    /// Returns the replica's id.
    #[wasm_bindgen(getter)]
    pub fn id(&self) -> String {
        self.replica.id().to_string()
    }

    /// Returns the cards in the order in which they came into their columns.
    pub fn cards(&self) -> Vec<CardView> {
        let mut cards: Vec<_> = self.replica.cards.iter().collect();
        cards.sort_by_key(|(id, card)| (card.column.written_at(), **id));
        cards.into_iter().map(|(id, card)| CardView::new(*id, card)).collect()
    }

    /// Adds a card.
    pub fn add(&mut self, column: u8, title: String) {
        // Tabs that are offline cannot agree on the next number, so each card gets a random one.
        let id = ReplicaId::random().as_u128() as u64;
        self.replica.edit(|board| {
            let mut card = board.cards.entry(id);
            card.title.set(title);
            card.column.set(column);
        });
    }

    /// Sets the title of a card.
    pub fn rename(&mut self, id: u64, title: String) {
        self.replica.edit(|board| board.cards.entry(id).title.set(title));
    }

    /// Moves a card to the end of a column.
    #[wasm_bindgen(js_name = moveTo)]
    pub fn move_to(&mut self, id: u64, column: u8) {
        self.replica.edit(|board| board.cards.entry(id).column.set(column));
    }

    /// Adds a tag to a card.
    pub fn tag(&mut self, id: u64, tag: String) {
        self.replica.edit(|board| board.cards.entry(id).tags.insert(tag));
    }

    /// Removes a tag from a card.
    pub fn untag(&mut self, id: u64, tag: &str) {
        self.replica.edit(|board| board.cards.entry(id).tags.remove(tag));
    }

    /// Removes a card.
    pub fn remove(&mut self, id: u64) {
        self.replica.edit(|board| board.cards.remove(&id));
    }

    /// Returns the notes.
    pub fn notes(&self) -> String {
        self.replica.notes.to_string()
    }

    /// Writes the content of the text area into the notes. Its cursor is behind the typed
    /// characters.
    #[wasm_bindgen(js_name = writeNotes)]
    pub fn write_notes(&mut self, text: &str, cursor: usize) {
        let (old, new): (Vec<char>, Vec<char>) =
            (self.replica.notes.chars().collect(), text.chars().collect());
        // "aa" typed into "aaa" could be at any place. The text behind the cursor has not changed,
        // so the cursor decides. Browsers count in UTF-16, where a character may have two units.
        let behind = text.encode_utf16().skip(cursor).filter(|unit| !(0xDC00..0xE000).contains(unit)).count();
        let alike = |(a, b): &(&char, &char)| a == b;
        let end = old.iter().rev().zip(new.iter().rev()).take(behind).take_while(alike).count();
        let (old, new) = (&old[..old.len() - end], &new[..new.len() - end]);
        let start = old.iter().zip(new).take_while(alike).count();
        let typed: String = new[start..].iter().collect();
        self.replica.edit(|board| board.notes.replace(start..old.len(), &typed));
    }

    /// Remembers the selection in the notes, from one position to another.
    pub fn select(&mut self, start: usize, end: usize) {
        self.selection = [start, end].map(|at| {
            let at = self.replica.notes.at_utf16(at)?;
            self.replica.anchor(|board| Some(&board.notes), at)
        });
    }

    /// Returns the positions of the selection, after the changes of others.
    pub fn selection(&self) -> Vec<usize> {
        let ends = self.selection.iter().flatten();
        let ends = ends.filter_map(|end| self.replica.position(|board| Some(&board.notes), end));
        ends.filter_map(|at| self.replica.notes.to_utf16(at)).collect()
    }

    /// Sends the name of this tab to the others, and the position of its cursor in the notes. They
    /// forget it after half a minute.
    pub fn announce(&mut self, now: f64, name: String, cursor: Option<usize>) {
        let at = cursor.and_then(|cursor| self.replica.notes.at_utf16(cursor));
        let cursor = at.and_then(|at| self.replica.anchor(|board| Some(&board.notes), at));
        self.replica.announce(&(name, cursor), now as u64);
    }

    /// Returns the other people on the board.
    pub fn present(&self, now: f64) -> Vec<Person> {
        let present = self.replica.present::<(String, Option<Anchor>)>(now as u64);
        let person = |(_, (name, cursor)): (_, (_, Option<Anchor>))| {
            let at = cursor.and_then(|cursor| self.replica.position(|board| Some(&board.notes), &cursor));
            let line =
                at.map(|at| 1 + self.replica.notes.chars().take(at).filter(|char| *char == '\n').count());
            Person { name, line }
        };
        present.map(person).collect()
    }

    /// Returns the changes that are not stored yet.
    pub fn unstored(&mut self) -> Option<Unstored> {
        self.replica.unstored().map(Unstored)
    }

    /// Returns the whole board, as a record that replaces all earlier ones.
    pub fn save(&mut self) -> Unstored {
        Unstored(self.replica.save())
    }

    /// Confirms that a record is stored. The relay receives stored changes only.
    pub fn stored(&mut self, record: &Unstored) {
        self.replica.stored(record.0.mark);
    }

    /// Begins a conversation with the relay, over a new connection.
    pub fn connect(&mut self) {
        self.link = Link::random(config());
    }

    /// Handles a frame of the relay. Returns true if the board has changed.
    #[wasm_bindgen(js_name = handleFrame)]
    pub fn handle_frame(&mut self, now: f64, frame: &[u8]) -> Result<bool, JsError> {
        Ok(self.link.handle_frame(&mut self.replica, now as u64, frame)?)
    }

    /// Returns the next frame for the relay, if there is one.
    #[wasm_bindgen(js_name = pollFrame)]
    pub fn poll_frame(&mut self, now: f64) -> Option<Vec<u8>> {
        self.link.poll_frame(&mut self.replica, now as u64)
    }

    /// Returns the time at which the next frame may be due, even if nothing happens until then.
    #[wasm_bindgen(js_name = pollTimeout)]
    pub fn poll_timeout(&self) -> Option<f64> {
        self.link.poll_timeout().map(|at| at as f64)
    }
}

/// A card for JavaScript.
#[wasm_bindgen(getter_with_clone)]
#[derive(Debug)]
pub struct CardView {
    pub id: u64,
    pub title: String,
    pub column: u8,
    pub tags: Vec<String>,
}

impl CardView {
    fn new(id: u64, card: &Card) -> Self {
        CardView {
            id,
            title: card.title.get().cloned().unwrap_or_default(),
            column: card.column.get().copied().unwrap_or_default(),
            tags: card.tags.iter().cloned().collect(),
        }
    }
}

/// Another person on the board.
#[wasm_bindgen(getter_with_clone)]
#[derive(Debug)]
pub struct Person {
    pub name: String,
    /// The line of the notes in which the cursor is.
    pub line: Option<usize>,
}

/// A record for IndexedDB.
#[wasm_bindgen]
#[derive(Debug)]
pub struct Unstored(Record);

#[wasm_bindgen]
impl Unstored {
    /// Returns the record's number, a part of its key.
    #[wasm_bindgen(getter)]
    pub fn number(&self) -> f64 {
        self.0.number as f64
    }

    /// Returns the content.
    #[wasm_bindgen(getter)]
    pub fn bytes(&self) -> Vec<u8> {
        self.0.bytes.clone()
    }

    /// Returns true if earlier records are no longer needed.
    #[wasm_bindgen(getter, js_name = isWhole)]
    pub fn is_whole(&self) -> bool {
        self.0.is_whole
    }
}
