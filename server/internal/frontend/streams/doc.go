// Package streams speaks RabbitMQ's stream protocol.
//
//	var s streams.Server // one for each broker
//	s.Serve(front, cfg, port, conn)
//
// The entries that a publisher has sent in one read become bundles (package bundle). The reader checks their lengths and counts, and decodes
// no message. A confirm follows the fdatasync of its bundle. A subscription gets chunks: the writer adds a header, and passes the bodies of
// bundles from the log's mapping to the socket. Messages of other protocols are converted to AMQP 1.0, into the same chunks.
//
// sendfile would save the kernel's copy from the mapping. But each record must be read anyway, because a damaged one must not be delivered,
// and the newest records are in the log's write buffer and not in the page cache. For the same reason a chunk's checksum is computed at
// delivery, while the record is in the processor's cache. BenchmarkSendWay compares these ways.
//
// A connection has the reader and the writer of package frontend, and one session. Consumer groups have a mutex and no goroutine.
package streams
