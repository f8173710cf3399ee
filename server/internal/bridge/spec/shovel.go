package spec

import (
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Protocol is what one end of a shovel speaks.
type Protocol string

// The protocols. The URIs of a Local end all stand for this broker.
const (
	AMQP091 Protocol = "amqp091"
	AMQP10  Protocol = "amqp10"
	Local   Protocol = "local"
)

// AckMode says when a bridge acknowledges a message at its source.
type AckMode string

// The ack modes.
const (
	OnConfirm AckMode = "on-confirm"
	OnPublish AckMode = "on-publish"
	NoAck     AckMode = "no-ack"
)

// Defaults of shovels and upstreams.
const (
	DefaultPrefetch       = 1000
	DefaultReconnectDelay = 5 * time.Second
)

// Shovel moves messages from a source to a destination.
type Shovel struct {
	Source      Source
	Destination Destination
	AckMode     AckMode
	// MQTT, unless nil, takes the place of Source and AckMode.
	MQTT *MQTT
	// ReconnectDelay is the time between attempts. As in RabbitMQ, 0 means that the shovel does not reconnect.
	ReconnectDelay time.Duration
}

// End is what sources and destinations have in common.
type End struct {
	Protocol Protocol
	// URIs are alternatives. There is at least one.
	URIs []URI
	// Address is set for AMQP 1.0, and the fields below for the other protocols.
	Address string

	// Queue is empty if the end is an exchange. Unless it is Predeclared, a missing queue is declared durable, with QueueArgs.
	Queue       string
	QueueArgs   amqp.Table
	Predeclared bool

	// Exchange and Key may be given as empty strings. A destination keeps the message's own exchange or key if none is given.
	Exchange, Key       string
	HasExchange, HasKey bool
}

// Source is where a shovel consumes.
type Source struct {
	End
	Prefetch     int // 1 to MaxPrefetch
	ConsumerArgs amqp.Table
	DeleteAfter  DeleteAfter
	// ConsumerName is the consumer tag, or the link's name in AMQP 1.0. If it is empty, the shovel chooses one.
	ConsumerName string
	// DeleteAfterDuration is how long the shovel runs without interruption before it deletes itself; 0 means forever.
	DeleteAfterDuration time.Duration
}

// DeleteAfter says when a shovel deletes itself. The zero value is never.
type DeleteAfter struct {
	// QueueLength means after as many messages as the source queue has at the start.
	QueueLength bool
	// Counted means after Count messages, which may be 0.
	Counted bool
	Count   int64
}

// Destination is where a shovel publishes.
type Destination struct {
	End
	AddForwardHeaders, AddTimestampHeader bool

	// PublishProperties overwrite properties of AMQP 0-9-1. The keys are RabbitMQ's. The values of delivery_mode, priority and timestamp
	// are int64; content_type, content_encoding, correlation_id, reply_to, expiration, message_id, type, user_id, app_id and
	// cluster_id are strings.
	PublishProperties amqp.Table

	// Properties overwrite properties of AMQP 1.0. The values of absolute_expiry_time, creation_time and group_sequence are int64;
	// message_id, user_id, to, subject, reply_to, correlation_id, content_type, content_encoding, group_id and reply_to_group_id are strings.
	Properties amqp.Table
	// ApplicationProperties and MessageAnnotations are added to a message of AMQP 1.0. Values are strings, bools, int64 or float64.
	ApplicationProperties, MessageAnnotations amqp.Table
}

// ParseShovel reads the JSON value of a shovel. As in RabbitMQ, a URI without a virtual host means "/", wherever the shovel is defined.
func ParseShovel(value string) (Shovel, error) {
	f, err := parseFields(value)
	if err != nil {
		return Shovel{}, err
	}
	if f.has(mqttTopicsKey) {
		s := f.mqttShovel()
		return s, f.finish()
	}
	s := Shovel{
		Source: f.source(), Destination: f.destination(),
		AckMode: f.ackMode(OnConfirm), ReconnectDelay: f.reconnectDelay(DefaultReconnectDelay),
	}
	f.flag(false, "internal") // RabbitMQ marks the shovels of its own plugins with these two
	f.object("internal_owner")
	if s.AckMode == NoAck && s.Source.DeleteAfter.Counted {
		f.fault("a number in src-delete-after cannot be combined with ack-mode no-ack")
	}
	if s.feedsItself() {
		f.fault("the source and the destination are the same queue")
	} else if s.echoes() {
		f.fault("the source and the destination are the same exchange; give the destination another routing key")
	}
	if err := f.finish(); err != nil {
		return Shovel{}, err
	}
	return s, nil
}

func (f *fields) ackMode(missing AckMode) AckMode {
	return choice(f, "ack-mode", missing, OnConfirm, OnPublish, NoAck)
}

// end reads the keys that begin with side, which is src or dest.
func (f *fields) end(side string) End {
	e := End{Protocol: choice(f, side+"-protocol", AMQP091, AMQP091, AMQP10, Local), URIs: f.uris(side+"-uri", "/")}
	address, queue, exchange, key := side+"-address", side+"-queue", side+"-exchange", side+"-exchange-key"
	if e.Protocol == AMQP10 {
		f.refuse("does not apply to protocol amqp10; use "+address, queue, exchange, key, side+"-queue-args", side+"-predeclared")
		if e.Address = f.text(address, ""); e.Address == "" {
			f.fault("%s is required for protocol amqp10", address)
		}
		return e
	}
	f.refuse("needs "+side+"-protocol amqp10", address)
	e.Queue, e.QueueArgs, e.Predeclared = f.name(queue, ""), f.table(side+"-queue-args"), f.flag(false, side+"-predeclared")
	e.Exchange, e.HasExchange, e.Key, e.HasKey = f.name(exchange, ""), f.has(exchange), f.name(key, ""), f.has(key)
	switch {
	case f.has(queue) && e.HasExchange:
		f.fault("%s and %s cannot both be given", queue, exchange)
	case f.has(queue) && e.Queue == "":
		f.fault("%s must not be empty", queue)
	case e.Queue != "":
		e.Key, e.HasKey = "", false // RabbitMQ ignores it too
	}
	if e.Protocol == Local {
		for i, u := range e.URIs { // RabbitMQ reads only the virtual host
			e.URIs[i] = LocalURI(u.VHost)
		}
	}
	return e
}

func (f *fields) source() Source {
	s := Source{
		End: f.end("src"), Prefetch: f.prefetch(DefaultPrefetch, "src-prefetch-count", "prefetch-count"), DeleteAfter: f.deleteAfter(),
		ConsumerName: f.name("src-consumer-name", ""), DeleteAfterDuration: f.deleteAfterDuration(),
	}
	if s.Protocol == AMQP10 {
		f.refuse("does not apply to protocol amqp10", "src-consumer-args")
		if s.DeleteAfter.QueueLength {
			f.fault("src-delete-after cannot be queue-length for protocol amqp10")
		}
		return s
	}
	s.ConsumerArgs = f.table("src-consumer-args")
	if s.Queue == "" && s.Exchange == "" {
		f.fault("src-queue or src-exchange is required")
	}
	return s
}

func (f *fields) deleteAfter() DeleteAfter {
	key, v := f.find("src-delete-after", "delete-after")
	switch text, isText := v.(string); {
	case v == nil || text == "never":
		return DeleteAfter{}
	case text == "queue-length":
		return DeleteAfter{QueueLength: true}
	case isText:
		f.fault(`%s must be "never", "queue-length" or a number`, key)
	}
	return DeleteAfter{Counted: true, Count: f.number(0, 0, math.MaxInt64, key)}
}

// deleteAfterDuration applies RabbitMQ's bounds: it refuses more than ten years, and raises a short time to a minute.
func (f *fields) deleteAfterDuration() time.Duration {
	const tenYears = 10 * 365 * 24 * 3600
	if seconds := f.number(0, 1, tenYears, "src-delete-after-duration"); seconds > 0 {
		return max(time.Duration(seconds)*time.Second, time.Minute)
	}
	return 0
}

func (f *fields) destination() Destination {
	d := Destination{
		End:                f.end("dest"),
		AddForwardHeaders:  f.flag(false, "dest-add-forward-headers", "add-forward-headers"),
		AddTimestampHeader: f.flag(false, "dest-add-timestamp-header", "add-timestamp-header"),
	}
	if d.Protocol != AMQP10 {
		f.refuse("needs dest-protocol amqp10", "dest-properties", "dest-application-properties", "dest-message-annotations")
		d.PublishProperties = f.properties(
			[]string{"content_type", "content_encoding", "correlation_id", "reply_to", "expiration", "message_id", "type", "user_id", "app_id", "cluster_id"},
			map[string]int64{"delivery_mode": 2, "priority": math.MaxUint8, "timestamp": math.MaxInt64},
			"dest-publish-properties", "publish-properties")
		return d
	}
	f.refuse("does not apply to protocol amqp10; use dest-properties", "dest-publish-properties", "publish-properties")
	d.Properties = f.properties(
		[]string{"message_id", "user_id", "to", "subject", "reply_to", "correlation_id", "content_type", "content_encoding", "group_id", "reply_to_group_id"},
		map[string]int64{"absolute_expiry_time": math.MaxInt64, "creation_time": math.MaxInt64, "group_sequence": math.MaxUint32},
		"dest-properties")
	d.ApplicationProperties, d.MessageAnnotations = f.flatTable("dest-application-properties"), f.flatTable("dest-message-annotations")
	return d
}

// flatTable reads a table of simple values.
func (f *fields) flatTable(key string) amqp.Table {
	table := f.table(key)
	for _, v := range table {
		switch v.(type) {
		case string, bool, int64, float64:
		default:
			f.fault("the values of %s must be strings, numbers, true or false", key)
		}
	}
	return table
}

// feedsItself reports whether the shovel would publish straight into the queue that it consumes. It cannot see a loop through bindings,
// or through two names of one host.
func (s *Shovel) feedsItself() bool {
	from := s.Source.QueueName()
	sameTarget := from != "" && from == s.Destination.QueueName() || s.Source.Address != "" && s.Source.Address == s.Destination.Address
	return sameTarget && s.staysInPlace()
}

// echoes reports whether the shovel would publish each message of an exchange to that exchange again, with the same routing key.
func (s *Shovel) echoes() bool {
	from, to := &s.Source, &s.Destination
	return from.HasExchange && to.HasExchange && from.Exchange == to.Exchange && !to.HasKey && s.staysInPlace()
}

// staysInPlace reports whether both ends may be in the same virtual host of the same broker.
func (s *Shovel) staysInPlace() bool {
	return slices.ContainsFunc(s.Source.URIs, func(u URI) bool { return slices.ContainsFunc(s.Destination.URIs, u.samePlace) })
}

// QueueName returns the queue that an end names, directly or through the default exchange or an address. It is empty if there is none.
func (e *End) QueueName() string {
	if e.HasExchange && e.Exchange == "" {
		return e.Key
	}
	if escaped, ok := strings.CutPrefix(e.Address, "/queues/"); ok {
		name, _ := url.PathUnescape(escaped) // a malformed address names no queue
		return name
	}
	return e.Queue
}
