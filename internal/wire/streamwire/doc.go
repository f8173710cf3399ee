// Package streamwire encodes the frames of RabbitMQ's stream protocol, as deps/rabbitmq_stream/docs/PROTOCOL.adoc in
// rabbitmq/rabbitmq-server describes them. A frame is a size, a key, a version and fields, all big-endian.
//
//	out := streamwire.Append(nil, streamwire.Delete, uint32(correlation), "events")
//
//	f := streamwire.Parse(in[:streamwire.Size(in)])
//	correlation, stream := f.Uint32(), f.Text()
//	err := f.Err()
//
// The package gives commands no meaning, does no I/O and starts no goroutines.
package streamwire
