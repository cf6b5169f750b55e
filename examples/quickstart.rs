//! A tour of two minutes: a phone and a laptop plan a dinner, and are offline for a while.
//!
//! ```sh
//! cargo run --example quickstart
//! ```

use rejoin::{Counter, LwwRegister, OrSet, Replica, ReplicaId, record};

record! {
    /// The plan for a dinner. Each field merges in its own way.
    #[derive(Debug, PartialEq)]
    struct Dinner {
        /// Adding an item wins over crossing it out.
        shopping: OrSet<&'static str>,
        /// The later note wins.
        note: LwwRegister<&'static str>,
        /// All guests count, whichever device has added them.
        guests: Counter,
    }
}

/// A device has a replica, which writes under an id of its own.
type Device = Replica<Dinner>;

fn main() {
    // Your own program calls `Replica::new()`, which takes a random id, and `edit`, which reads the
    // system's clock. Here ids and times are given, so that every run prints the same.
    let mut phone = Device::with_id(ReplicaId::from_u128(1));
    let mut laptop = Device::with_id(ReplicaId::from_u128(2));

    heading("1. Together: one device writes, and sends the other what has changed");
    let plan = phone
        .edit_at(at(9, 0), |dinner| {
            dinner.shopping.extend(["bread", "milk", "tea"]);
            dinner.note.set("eight o'clock");
            dinner.guests.add(4);
        })
        .delta;
    assert!(laptop.apply(plan));
    show(&phone, &laptop);
    assert_eq!(phone.state(), laptop.state());

    heading("2. Apart: both go on writing");
    let no_bread = phone.edit_at(at(10, 0), |dinner| dinner.shopping.remove("bread")).delta;
    let two_more = phone.edit_at(at(10, 5), |dinner| dinner.guests.add(2)).delta;
    let no_tea = phone
        .edit_at(at(10, 10), |dinner| {
            dinner.shopping.remove("tea");
            dinner.note.set("bring a chair");
        })
        .delta;
    let from_laptop = laptop
        .edit_at(at(10, 30), |dinner| {
            dinner.shopping.extend(["bread", "cheese"]); // bread again: the phone's removal is not known here
            dinner.note.set("seven o'clock!");
            dinner.guests.add(1);
        })
        .delta;
    show(&phone, &laptop);
    assert!(!phone.shopping.contains("bread") && laptop.shopping.contains("bread"));
    assert_eq!((phone.guests.get(), laptop.guests.get()), (6, 5));

    heading("3. A bad connection: one message is lost, one arrives twice, and the last one arrives first");
    drop(two_more);
    let is_new = [no_tea.clone(), no_bread, no_tea].map(|delta| laptop.apply(delta));
    assert_eq!(is_new, [true, true, false], "a delta that arrives again changes nothing");
    show(&phone, &laptop);
    assert!(!laptop.shopping.contains("tea") && laptop.shopping.contains("bread"));
    assert_eq!(
        laptop.note.get(),
        Some(&"seven o'clock!"),
        "the later note wins, although the earlier one has arrived after it"
    );
    assert_eq!(laptop.guests.get(), 5, "the lost message had two more guests");

    // A version is a set of events, so it shows which ones are missing.
    let missing = phone.version().difference(laptop.version());
    println!("\n   The versions show that the laptop lacks {} of the phone's events.", missing.dot_count());
    assert_eq!(missing.dot_count(), 1);

    heading("4. Connected again: each joins the state of the other, and nothing is missing");
    laptop.join_ref(phone.state());
    phone.join_ref(laptop.state());
    show(&phone, &laptop);
    assert!(phone.same_version(&laptop), "both know the same events ...");
    assert_eq!(phone.state(), laptop.state(), "... so both are in the same state");

    assert!(phone.shopping.iter().eq(&["bread", "cheese", "milk"]));
    assert_eq!(phone.note.get(), Some(&"seven o'clock!"));
    assert_eq!(phone.guests.get(), 4 + 2 + 1);
    assert!(!phone.apply(from_laptop), "the laptop's delta has no new event");

    let guests = laptop.guests.get();
    println!();
    println!("Bread is on the list, because the laptop added it without knowing that it was crossed out.");
    println!("Tea is not. The later note has won, and both devices expect {guests} guests.");
}

/// Returns a time of one day, in milliseconds.
fn at(hour: u64, minute: u64) -> u64 {
    (hour * 60 + minute) * 60_000
}

fn heading(text: &str) {
    println!("\n{text}\n");
}

fn show(phone: &Device, laptop: &Device) {
    for (name, device) in [("phone", phone), ("laptop", laptop)] {
        // A replica dereferences to its data.
        let shopping: Vec<&str> = device.shopping.iter().copied().collect();
        let note = device.note.get().copied().unwrap_or("(no note)");
        println!("   {name:<8}{} guests   {:<25}{note}", device.guests.get(), shopping.join(", "));
    }
}
