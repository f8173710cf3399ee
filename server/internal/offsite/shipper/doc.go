// Package shipper uploads a group's log to a continuous backup while this node leads the group. Package offsite has the formats.
//
//	target := shipper.NewTarget(location, nil, keep)             // one for each node
//	cfg.Uploader = target.NewShipper(shipper.Config{Data: data}) // one for each term
//	b, err := broker.Open(cfg)
//	b.StartUploads()
//
// The bucket is a slow follower. A shipper stores no position: it compares the bucket's last chunk with the log, and continues after it.
// Chunks have only records that are safe and synced, and are put strictly in order. So two writers always collide on a name, and the loser
// finds out whether the other has the same history. A base is completed only after the chunks have reached its last record.
//
// A shipper writes only through a lease of package ownership, and so only to the broker's own target and line.
//
// A shipper does not trust the bucket to keep what it has accepted. It remembers the objects that a restore of the newest record needs,
// and compares them with a listing every 10 s, and before an operator is told that the backup is up to date. After any difference it opens
// the line again, as a new leader does, and so uploads what is missing or a new base.
//
// One goroutine compresses chunks, up to two upload them, two upload and watch a base, one cleans, one lists the fragments, and one checks
// the bucket and writes marks. Two more are for erasures, besides one for each that is unfinished. While the log is idle, only the check wakes
// more than once an hour.
package shipper
