// Package streams speaks RabbitMQ's stream protocol.
//
//	var s streams.Server // one for each broker
//	s.Serve(front, cfg, port, conn)
//
// The entries that a publisher has sent in one read become bundles (package bundle). The reader checks their lengths and counts, and decodes
// no message. A confirm follows the fdatasync of its bundle. A subscription gets chunks: the writer adds a header, and passes the bodies of
// bundles from the log to the socket. Messages of other protocols are converted to AMQP 1.0, into the same chunks.
//
// The queue sizes chunks by how fast credit returns: see queue/stream_pace.go. The writer has the last word, because only it sees the times
// and encoded sizes of records. It splits a chunk that spans too long a time or exceeds the agreed frame size, and never sends one without
// credit: it drops the rest, and has the queue rewind. So nothing waits in the connection for a client's credit.
//
// Each record is read once, because a damaged one must not be delivered. That pass also gives its share of the chunk's checksum, so none is
// stored. Large bodies in sealed segments then go to a plain TCP socket with sendfile: see wal/send.go. TLS, compacted files and the newest
// segment take a copy. BenchmarkSendWay compares such ways.
//
// A connection has the reader and the writer of package frontend, and one session. Consumer groups have a mutex and no goroutine.
package streams
