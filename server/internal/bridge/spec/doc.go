// Package spec reads the parameters that describe bridges: shovels, federation upstreams and sets of upstreams. It knows RabbitMQ's
// keys, their older names and their defaults.
//
// It does no I/O and starts no goroutines. It does not know who may create a bridge, or whether a queue exists.
//
// A parameter's value holds passwords. No error of this package quotes a URI, a [URI] prints without its credentials, and [Redact]
// hides them in a whole value.
//
//	shovel, err := spec.ParseShovel(`{"src-uri": "amqp://", "src-queue": "out", "dest-uri": "amqps://ann:secret@cloud"}`)
//	fmt.Println(shovel.Destination.URIs[0]) // amqps://cloud
package spec
