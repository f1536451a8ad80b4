//! `traffic`: prints what the brokers of an idle cluster send to each other.

use tidelog_sim::IdleTraffic;

use super::args::Traffic;

pub(crate) fn traffic(args: &Traffic) -> Result<u8, String> {
    println!("received by each broker per second, with {} idle partitions", args.partitions);
    println!("brokers  messages      bytes");
    for brokers in &args.brokers {
        let IdleTraffic { messages, bytes, .. } = IdleTraffic::measure(*brokers, args.partitions)
            .ok_or_else(|| format!("the cluster of {brokers} brokers did not create and fill its partitions"))?;
        println!("{brokers:>7} {messages:>9} {bytes:>10}");
    }
    Ok(0)
}
