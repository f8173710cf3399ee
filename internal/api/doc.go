// Package api declares the JSON answers of Millrace's own HTTP endpoints, for the server and its clients.
//
// It imports no other package of Millrace. RabbitMQ's objects, such as queues and connections, have no types here, because the server
// computes only the fields that a request names. Nor have request bodies, which the server parses as leniently as RabbitMQ does.
//
// A client may be older or newer than its server, so fields may be added but not renamed. An optional field is a pointer if zero is
// one of its values. Times are in RFC 3339 unless they are numbers. Add methods merge the answers of a cluster's raft groups.
package api
