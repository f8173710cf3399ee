package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/millrace-mq/millrace/server/internal/alarm"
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
	if c.Listen != "" || c.TLSListen == "" {
		for _, address := range addresses(c.Listen) {
			if _, _, err := net.SplitHostPort(address); err != nil {
				faults = append(faults, fmt.Errorf("listen address %q is not host:port: %w", address, err))
			}
		}
	}
	if _, _, err := net.SplitHostPort(c.HTTPListen); err != nil && c.HTTPListen != "" {
		faults = append(faults, fmt.Errorf("address %q of the management API is not host:port: %w", c.HTTPListen, err))
	}
	if _, _, err := net.SplitHostPort(c.MetricsListen); err != nil && c.MetricsListen != "" {
		faults = append(faults, fmt.Errorf("address %q for metrics is not host:port: %w", c.MetricsListen, err))
	}
	faults = append(faults, c.validateMQTT(), c.validateAccess())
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

const (
	maxMessageSize = 512 << 20           // WIRE-15
	maxHeartbeat   = 65535 * time.Second // it travels as u16
)

// MemoryLimit is a number of bytes, or a share of what the process may use.
type MemoryLimit = alarm.Limit

// UsableMemory is how many bytes of memory this process may use: the machine's, or what its control groups allow. A
// MemoryLimit with a share is one of it.
func UsableMemory() uint64 { return alarm.Usable() }
