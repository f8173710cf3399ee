// Package shipper uploads a group's log to a continuous backup while this node leads the group. Package offsite has the formats.
//
//	target := shipper.NewTarget(bucket, keys, keep)              // one for each node
//	cfg.Uploader = target.NewShipper(shipper.Config{Data: data}) // one for each term
//	b, err := broker.Open(cfg)
//	b.StartUploads()
//
// The bucket is a slow follower. A shipper stores no position: it compares the bucket's last chunk with the log, and continues after it.
// Chunks have only records that are safe and synced, and are put strictly in order. So two writers always collide on a name, and the loser
// finds out whether the other has the same history. A base is completed only after the chunks have reached its last record.
//
// One goroutine compresses chunks, up to two upload them, and two upload and watch a base. While the log is idle, the only timer is
// that of group 0, which marks the line as alive three times in each retention period.
package shipper
