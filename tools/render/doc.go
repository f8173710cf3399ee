// Package render prints log records as readable lines, JSON lines, raw bodies or hex dumps. On request it decodes bodies
// by content type and encoding, up to a size limit. It does not read the log; the caller supplies records and the names
// of queues and virtual hosts. A [Renderer] is not safe for concurrent use.
//
// # JSON
//
// Every object has these fields:
//
//	lsn          the record number
//	time         when the record was appended: RFC 3339 with milliseconds, UTC
//	kind         publish, settle, horizon, restore, topology, consumer, start, catalogue (a topology snapshot), route-set, internal
//	vhost        the virtual host's name, or # and its id if the name is unknown; absent if the record has none
//
// vhost_deleted is present and true if [Entry.VHostDeleted] is set. The other fields depend on the kind:
//
//	publish      exchange, routing_key, queues (names, or # and an id), properties, size (of the body, in bytes);
//	             transient, dead_lettered and unroutable, if true; one of body (text), body_base64 (not UTF-8) or
//	             json (a decoded body); body_note, if the body is undecodable, truncated or in an undeclared character set;
//	             decoded_from, such as "gzip, protobuf", if decoding has changed the body;
//	             for AMQP 1.0 protocol, and body_section if the body is an amqp-value or an amqp-sequence
//	settle       queue, queue_id, reason, ranges (pairs of first and last LSN), span (LSNs in the ranges, including
//	             those of other queues); cause, consumer and successor, if set
//	horizon      queue, queue_id, to
//	restore      queue, queue_id, messages, from, to
//	topology     change: its fields, with the operation in op; the same for consumer and start
//	catalogue    entries: one such change for each object that exists
//	route-set    set, queues
//	internal     subject: which of the broker's own state the record stores or releases
//
// Properties use AMQP's names with underscores: content_type, content_encoding, headers, delivery_mode, priority,
// correlation_id, reply_to, expiration, message_id, timestamp, type, user_id, app_id, cluster_id. Absent ones are
// omitted. In headers, integers, floats and decimals are numbers, timestamps have the format of time, and void is null.
// NaN and infinities are strings. Byte arrays, and names or strings that are not UTF-8, become {"base64": "…"}. The sections
// of AMQP 1.0 are in the header x-amqp-1.0: see package sections. Password hashes are never printed. An undecodable payload gives the fields error and payload_base64.
//
//	r := render.New(os.Stdout, render.Config{Format: render.JSON, Decode: true})
//	err := r.Write(render.Entry{Record: cursor.Record(), Time: when, Queues: queues})
package render
