package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp091"
	"github.com/millrace-mq/millrace/wal"
)

// Config is what a server is told. Zero values mean defaults.
type Config struct {
	// Data is the folder that holds everything worth keeping; it is created if missing.
	Data string
	// Listen is the address for AMQP, host:port, or several with commas between. Port 0 takes a free one. It may be empty if there is a
	// port for TLS.
	Listen string
	// TLSListen is the same for AMQP over TLS; empty is none. TLS says with what certificates.
	TLSListen string
	TLS       TLSConfig
	// WebSocketListen and WebSocketTLSListen are the addresses for AMQP over WebSocket, without and with TLS; empty means none.
	WebSocketListen, WebSocketTLSListen string
	// WebSocketOrigins are the origins of the web pages that may connect to those ports; empty allows all.
	WebSocketOrigins []string
	// ProxyProtocol requires a PROXY protocol header, version 1 or 2, on all AMQP ports.
	ProxyProtocol bool
	// HTTPListen is the address of the management API, host:port, and HTTPSListen the same over TLS; empty is none.
	// HTTPOptional goes on without the first if its port is taken.
	HTTPListen, HTTPSListen string
	HTTPOptional            bool
	// MQTT says where and how the server speaks MQTT.
	MQTT MQTTConfig
	// MetricsListen is the address of a port for Prometheus that asks for no login, host:port; empty is none.
	MetricsListen string
	// CertificateName is what of a client's certificate EXTERNAL takes for the user's name:
	// distinguished_name, which is the default, common_name or subject_alternative_name (CONN-05).
	CertificateName string
	// First is who gets into a data folder without users; zero fields are those of guest (AUTH-06).
	First FirstStart
	// LoopbackUsers may connect from this machine only; nil is guest, an empty list nobody.
	LoopbackUsers []string
	// Logins say where users are looked for besides the broker's own.
	Logins LoginConfig
	// Limits are those of the whole broker (LIM-03).
	Limits Limits
	// LoginWait is as long as a login waits at most because others from its address have failed, and StallTimeout how long a client
	// may stop in the middle of a message, or of taking what is sent to it. Negative is not at all, and for ever.
	LoginWait, StallTimeout time.Duration
	// Sync is what a confirm stands for.
	Sync wal.Level
	// SegmentSize is the size of the log's files in bytes.
	SegmentSize int64
	// RetainBytes and RetainTime keep consumed history.
	RetainBytes int64
	RetainTime  time.Duration
	// CheckpointEvery limits what a restart has to replay.
	CheckpointEvery time.Duration
	// MaxMessageSize is the largest body accepted, in bytes.
	MaxMessageSize int64
	// Definitions is a file of users, permissions, policies and so on, in the JSON of RabbitMQ's definitions. What
	// it says is brought about before clients are served. Empty is none.
	Definitions string
	// DefinitionsStrict refuses a file of definitions of which something would be skipped.
	DefinitionsStrict bool
	// MemoryLimit is how much memory the process may hold before connections that publish are blocked, and
	// DiskFreeLimit how many bytes must be free on the disk with the data. Zero is no limit.
	MemoryLimit   MemoryLimit
	DiskFreeLimit int64
	// ConsumerTimeout is how long a consumer may take to settle a delivery, unless its queue says otherwise;
	// negative is for ever.
	ConsumerTimeout time.Duration
	// NackCounts counts a basic.nack that returns a message to a quorum queue towards the delivery limit, and so a
	// basic.recover, as RabbitMQ 3.8 to 4.2 do (QQ-04).
	NackCounts bool
	// SyncGather is how long a sync may be put off for publishers that do not wait for it: 5 ms by default, negative is not at all.
	SyncGather time.Duration
	// KeepUnroutable writes messages that no binding matches to the log, in a bounded share of its history, so that they can be rescued.
	KeepUnroutable bool
	// HeavyRate is how many bytes a second all connections that publish much may bring together, for each processor,
	// while others publish little; negative holds nobody back.
	HeavyRate int64
	// Repair goes on without the records of files in which nothing can be read, and with files whose damaged
	// headers do not follow from the rest.
	Repair bool
	// Heartbeat is the interval offered to clients.
	Heartbeat time.Duration
	// LogTool runs a command of 'millrace log' on Data, for the web console, and writes its lines of JSON; nil if there is none.
	LogTool func(ctx context.Context, out io.Writer, args ...string) error
	// Version is shown to clients.
	Version string
	Logger  *slog.Logger
}

// Validate reports all faults of the configuration together.
func (c Config) Validate() error {
	var faults []error
	if c.Data == "" {
		faults = append(faults, errors.New("no data folder is given"))
	}
	faults = append(faults, c.validateAddresses(), c.mqtt().Validate(), c.validateAccess())
	if c.MaxMessageSize < 0 || c.MaxMessageSize > maxMessageSize {
		faults = append(faults, fmt.Errorf("maximum message size %d is not between 0 and %d bytes", c.MaxMessageSize, maxMessageSize))
	}
	if c.Heartbeat < 0 || c.Heartbeat > maxHeartbeat || c.Heartbeat%time.Second != 0 {
		faults = append(faults, fmt.Errorf("heartbeat %v is not a number of whole seconds up to %v", c.Heartbeat, maxHeartbeat))
	}
	if c.CheckpointEvery < 0 {
		faults = append(faults, fmt.Errorf("checkpoint interval %v is negative", c.CheckpointEvery))
	}
	if c.RetainBytes < 0 {
		faults = append(faults, fmt.Errorf("retained bytes %d are negative", c.RetainBytes))
	}
	if c.RetainTime < 0 {
		faults = append(faults, fmt.Errorf("retained time %v is negative", c.RetainTime))
	}
	if c.DiskFreeLimit < 0 {
		faults = append(faults, fmt.Errorf("limit of free disk space %d is negative", c.DiskFreeLimit))
	}
	faults = append(faults, c.MemoryLimit.Validate())
	faults = append(faults, wal.Config{Dir: "-", SegmentSize: c.SegmentSize, Sync: c.Sync}.Validate())
	return errors.Join(faults...)
}

// validateAddresses checks the form of every listen address, and that there is one for AMQP.
func (c Config) validateAddresses() error {
	var faults []error
	all := c.listeners()
	if !slices.ContainsFunc(all, func(l listener) bool { return l.service == serviceAMQP }) {
		all = slices.Insert(all, 0, listener{service: serviceAMQP}) // reported as an empty address
	}
	for _, l := range all {
		subject, list := "listen address %q", addresses(l.address)
		switch {
		case l.service == serviceMQTT:
			subject = "address %q for MQTT"
		case l.webSocket:
			subject = "address %q for AMQP over WebSocket"
		case l.secure:
			subject = "tls: listen address %q"
		case l.service == serviceAPI:
			subject = "address %q of the management API"
		case l.service == serviceMetrics:
			subject = "address %q for metrics"
		}
		if l.service == serviceAPI || l.service == serviceMetrics {
			list = []string{l.address} // these take one address only
		}
		for _, address := range list {
			if _, _, err := net.SplitHostPort(address); err != nil {
				faults = append(faults, fmt.Errorf(subject+" is not host:port: %w", address, err))
			}
		}
	}
	return errors.Join(faults...)
}

// amqp returns the settings of the AMQP front end.
func (c Config) amqp() amqp091.Config {
	return amqp091.Config{
		StallTimeout: c.StallTimeout, MaxMessageSize: uint64(c.MaxMessageSize), Heartbeat: c.Heartbeat, Version: c.Version, Logger: c.Logger, SASL: c.sasl(),
	}.WithDefaults()
}

const (
	maxMessageSize = 512 << 20           // WIRE-15
	maxHeartbeat   = 65535 * time.Second // it travels as u16
)

// MemoryLimit is a number of bytes, or a share of what the process may use.
type MemoryLimit = alarm.Limit

// UsableMemory is how many bytes of memory this process may use: the machine's, or what its control groups allow. A
// MemoryLimit with a share is one of it.
func UsableMemory() uint64 { return alarm.Usable() }
