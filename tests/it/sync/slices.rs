use allocation_counter::measure;
use rejoin::kernel::DotMap;
use rejoin::sync::{Config, Link, PeerName, Transport};
use rejoin::{LwwRegister, Replica};

#[test]
fn a_slice_is_not_copied_to_be_sent_or_staged() {
    const LEN: usize = 4 << 20;

    for transport in [Transport::Ordered, Transport::Datagrams] {
        let [mut old, mut new] = [(); 2].map(|()| Replica::<DotMap<u8, LwwRegister<String>>>::new());
        old.edit(|files| files.entry(1).set("x".repeat(LEN)));
        let mut config = Config::default();
        config.transport = transport;
        let [mut to_new, mut to_old] = [1, 2]
            .map(|peer| Link::new(peer, config.clone()).authenticated_as(PeerName::from_u128(peer.into())));
        old.use_slices(64 << 10);
        new.use_slices(64 << 10);
        let (mut peak, mut staging, mut has_slices) = (0, 0, false);
        for now in (0..10_000).step_by(10) {
            // A replica that is stored keeps the slices for its records.
            new.stored(new.mark());
            let mut frames = Vec::new();
            let memory =
                measure(|| frames.extend(std::iter::from_fn(|| to_new.poll_frame(&mut old, now)).take(4)));
            peak = peak.max(memory.bytes_max);
            frames.iter().for_each(|frame| _ = to_old.handle_frame(&mut new, now, frame).unwrap());
            while let Some(frame) = to_old.poll_frame(&mut new, now) {
                to_new.handle_frame(&mut old, now, &frame).unwrap();
            }
            old.work(now);
            staging = staging.max(measure(|| new.work(now)).bytes_max);
            has_slices |= old.transfers().next().is_some();
        }
        assert!(has_slices && new.get(&1).and_then(LwwRegister::get).map(String::len) == Some(LEN));
        assert!(peak < LEN as u64 / 4, "{transport:?}: {peak}");
        // The value itself is decoded.
        assert!(staging < LEN as u64 * 5 / 4, "{transport:?}: {staging}");
    }
}
