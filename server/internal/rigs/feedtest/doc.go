// Package feedtest keeps a follower beside a broker without a cluster, so that a test can compare their states. It starts no goroutine.
//
//	feed, err := feedtest.New(f, leadersFolder)
//	go feed.Run(ctx, time.Millisecond)  // or feed.CatchUp() now and then
//	err = feed.Compare(leader.Digest)   // or a function that decodes GET /api/digest into a state.Digest
//	err = errors.Join(feed.Close(), f.Close())
//
// The broker does not wait for the follower. If it retires or compacts a batch that the follower lacks, the feed returns [wal.ErrGone].
package feedtest
