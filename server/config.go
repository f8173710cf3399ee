package server

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/transport/proxy"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp010"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp091"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqpmux"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
	"github.com/millrace-mq/millrace/wal"
)

// Config holds the settings of a server. Zero values mean defaults.
type Config struct {
	// Data is the folder for all durable state; it is created if missing.
	Data string
	// Temporary says that the caller discards Data after Shutdown. The index then reserves no disk space, and with wal.SyncOS the folder
	// may be unusable after a power cut. See [TemporaryConfig].
	Temporary bool
	// Listen is a comma-separated list of host:port addresses for AMQP. Port 0 picks a free port. It may be empty if there is another
	// port for AMQP, or a required one for another protocol.
	Listen string
	// SingleStackPorts are the TCP ports on which the host 0.0.0.0 means only IPv4, and :: only IPv6. On other ports, either means both.
	SingleStackPorts []string
	// TLSListen is the same for AMQP over TLS; empty means none. TLS names the certificates for all TLS ports.
	TLSListen string
	TLS       TLSConfig
	// WebSocketListen and WebSocketTLSListen are the addresses for AMQP over WebSocket, without and with TLS; empty means none.
	WebSocketListen, WebSocketTLSListen string
	// WebSocketOrigins are the origins of the web pages that may connect to those ports; empty allows all.
	WebSocketOrigins []string
	// ProxyProtocol requires a PROXY protocol header, version 1 or 2, on all AMQP ports.
	ProxyProtocol bool
	// TrustedProxies are the IP addresses and networks (CIDR) that may connect to a port with the PROXY protocol; empty allows all.
	TrustedProxies []string
	// HTTPListen is the host:port of the management API, and HTTPSListen the same over TLS; empty means none. With HTTPOptional, the
	// server starts even if the port of HTTPListen is taken, but is then not ready.
	HTTPListen, HTTPSListen string
	HTTPOptional            bool
	// HTTPS is the TLS configuration of HTTPSListen. Files that it does not name are those of TLS. Clients are asked for certificates
	// only if its own Verify says so.
	HTTPS TLSConfig
	// HTTPPathPrefix is the path below which the management API and the console are served, such as /mq.
	HTTPPathPrefix string
	// HTTPMaxConnections and HTTPSMaxConnections limit the connections to each management port; zero means no limit.
	HTTPMaxConnections, HTTPSMaxConnections int
	// AMQP1 holds the settings of AMQP 1.0.
	AMQP1 AMQP1Config
	// MQTT holds the MQTT ports and settings.
	MQTT MQTTConfig
	// Stream holds the ports of the stream protocol.
	Stream StreamConfig
	// STOMP holds the ports and settings of STOMP.
	STOMP STOMPConfig
	// Cluster makes the server one node of several.
	Cluster ClusterConfig
	// Backup uploads the log continuously to object storage or a folder.
	Backup BackupConfig
	// MetricsListen is the host:port for Prometheus metrics without login; empty means none.
	MetricsListen string
	// MetricsLogin makes MetricsListen require a login, as the management API does.
	MetricsLogin bool
	// MetricsPerObject makes /metrics return the page of /metrics/per-object.
	MetricsPerObject bool
	// CertificateName is the field of a client certificate that EXTERNAL uses as the user name: distinguished_name (the default),
	// common_name or subject_alternative_name (CONN-05).
	CertificateName string
	// CertificateSANType and CertificateSANIndex select the subject alternative name: dns (the default), ip, email or uri,
	// and its position among the names of that type.
	CertificateSANType  string
	CertificateSANIndex int
	// Mechanisms are the SASL mechanisms for AMQP clients; empty means PLAIN, AMQPLAIN, EXTERNAL and ANONYMOUS. Unless it is the only
	// one, AMQPLAIN is not offered to AMQP 1.0 clients, nor ANONYMOUS to AMQP 0-9-1 clients.
	Mechanisms []string
	// First is the user created in a data folder that has none; empty fields default to those of guest (AUTH-06), but any other user
	// needs a password. Its virtual host is also that of AMQP 1.0 clients that name none.
	First FirstStart
	// VHostDefaults are the limits and operator policies of new virtual hosts.
	VHostDefaults []VHostDefault
	// ChannelMax limits the channels of an AMQP 0-9-1 or 0-10 connection. The default is 2047.
	ChannelMax int
	// LoopbackUsers may connect from this machine only. Nil means guest; an empty list restricts no user.
	LoopbackUsers []string
	// BridgeHosts are the hosts that shovels and federation links may connect to: names, patterns such as *.example.com, addresses and
	// networks (CIDR), each with an optional port. Empty allows all, and the entry "none" allows none.
	BridgeHosts []string
	// Logins configures sources of users other than the broker's own.
	Logins LoginConfig
	// Limits apply to the whole broker (LIM-03).
	Limits Limits
	// LoginWait is the longest delay of a login after failed logins from the same address. StallTimeout is how long a client may pause in
	// the middle of a message, or stop reading. A negative value disables either.
	LoginWait, StallTimeout time.Duration
	// Sync is how durable a message is when it is confirmed.
	Sync wal.Level
	// DirectWrites says when the log bypasses the page cache: "auto" at high rates, which is the default, "always" or "never".
	DirectWrites string
	// SegmentSize is the size of the log's files in bytes.
	SegmentSize int64
	// RetainBytes and RetainTime keep consumed history.
	RetainBytes int64
	RetainTime  time.Duration
	// UndoTime is how long a purge, discard or deletion can be undone, even after that history has passed it. It needs one of the two.
	UndoTime time.Duration
	// MaxHistoryTime bounds how long a message stays on the disk after it has left its queues, whatever the settings above say. 0 is no limit.
	MaxHistoryTime time.Duration
	// CheckpointEvery limits what a restart has to replay.
	CheckpointEvery time.Duration
	// MaxMessageSize is the largest body accepted, in bytes.
	MaxMessageSize int64
	// DefaultQueueType is the type of new queues where neither the declaration nor the virtual host sets one: classic (the default),
	// quorum or stream.
	DefaultQueueType string
	// Definitions names a file of users, permissions, policies and so on in RabbitMQ's JSON format, or a folder of such files. Its new
	// and changed entries are applied before clients are served. Empty means none.
	Definitions string
	// DefinitionsStrict also refuses the harmless parts of an export that would be skipped, and lets a faulty file stop a broker with data.
	DefinitionsStrict bool
	// DefinitionsSkipIfUnchanged applies the definitions only if they differ from the last ones applied.
	DefinitionsSkipIfUnchanged bool
	// MemoryLimit is how much memory the process may hold before connections that publish are blocked, and
	// DiskFreeLimit how many bytes must be free on the disk with the data. Zero is no limit.
	MemoryLimit   MemoryLimit
	DiskFreeLimit int64
	// ConsumerTimeout is how long a consumer may take to settle a delivery, unless its queue sets another timeout; negative disables it.
	ConsumerTimeout time.Duration
	// Transactions has the settings of transactional messages and prepared transactions.
	Transactions Transactions
	// NackCounts counts a basic.nack that returns a message to a quorum queue towards the delivery limit, and so a
	// basic.recover, as RabbitMQ 3.8 to 4.2 do (QQ-04).
	NackCounts bool
	// SyncGather is how long a sync may be delayed for publishers that do not wait for it. The default is 5 ms; negative disables the
	// delay.
	SyncGather time.Duration
	// KeepUnroutable writes messages that no binding matches to the log, in a bounded share of its history, so that they can be rescued.
	KeepUnroutable bool
	// HeavyRate is the lowest rate to which heavy publishers together are throttled for light ones, in bytes per second and processor;
	// negative disables throttling.
	HeavyRate int64
	// Repair starts the server even if log files are unreadable, which loses their records, or have damaged headers that cannot be
	// reconstructed.
	Repair bool
	// Heartbeat is the timeout offered to AMQP clients. With NoHeartbeat the offer is 0, so only clients that ask get heartbeats.
	Heartbeat   time.Duration
	NoHeartbeat bool
	// LogTool answers the API's queries from the log in Data. It may be nil.
	LogTool logquery.Runner
	// Schemas are files and folders with Protobuf descriptor sets and Avro schemas. The API and the console decode bodies with them.
	Schemas []string
	// Version is shown to clients.
	Version string
	Logger  *slog.Logger
}

// Validate reports all errors in the configuration together.
func (c Config) Validate() error {
	var faults []error
	if c.Data == "" {
		faults = append(faults, errors.New("no data folder is set"))
	}
	faults = append(faults, c.validateAddresses(), c.AMQP1.Validate(), c.mqtt().Validate(), c.validateAccess(), c.validateCluster(), c.pathPrefix().validate())
	if _, ok := policy.ParseType(c.DefaultQueueType); !ok {
		faults = append(faults, fmt.Errorf("unknown default queue type %q; use classic, quorum or stream", c.DefaultQueueType))
	}
	if c.MaxMessageSize < 0 || c.MaxMessageSize > maxMessageSize {
		faults = append(faults, fmt.Errorf("maximum message size %d is not between 0 and %d bytes", c.MaxMessageSize, maxMessageSize))
	}
	if c.Heartbeat < 0 || c.Heartbeat > maxHeartbeat || c.Heartbeat%time.Second != 0 {
		faults = append(faults, fmt.Errorf("heartbeat %v must be whole seconds, at most %v", c.Heartbeat, maxHeartbeat))
	}
	if c.ChannelMax < 0 || c.ChannelMax > math.MaxUint16 {
		faults = append(faults, fmt.Errorf("maximum of %d channels per connection is not between 0 and %d", c.ChannelMax, math.MaxUint16))
	}
	if guest := access.DefaultFirstStart().User; cmp.Or(c.First.User, guest) != guest && c.First.Password == "" {
		faults = append(faults, fmt.Errorf("the default user %q has no password; set MILLRACE_DEFAULT_PASS or default-pass", c.First.User))
	}
	faults = append(faults, definitions.HostDefaults(c.VHostDefaults).Validate())
	_, gatewayErr := c.MQTT.SN.gateway()
	faults = append(faults, c.validatePortLimits(), gatewayErr)
	if c.CheckpointEvery < 0 {
		faults = append(faults, fmt.Errorf("checkpoint interval %v is negative", c.CheckpointEvery))
	}
	if c.RetainBytes < 0 {
		faults = append(faults, fmt.Errorf("retained bytes %d are negative", c.RetainBytes))
	}
	if c.MaxHistoryTime < 0 {
		faults = append(faults, fmt.Errorf("maximum history time %v is negative", c.MaxHistoryTime))
	}
	if c.UndoTime < 0 {
		faults = append(faults, fmt.Errorf("undo time %v is negative", c.UndoTime))
	}
	if c.RetainTime < 0 {
		faults = append(faults, fmt.Errorf("retained time %v is negative", c.RetainTime))
	}
	if c.DiskFreeLimit < 0 {
		faults = append(faults, fmt.Errorf("free disk space limit %d is negative", c.DiskFreeLimit))
	}
	faults = append(faults, c.MemoryLimit.Validate(), c.Transactions.Validate(), c.Backup.validate(c.Data), c.validateTemporary())
	if _, ok := directWrites[c.DirectWrites]; !ok {
		faults = append(faults, fmt.Errorf("unknown direct-writes mode %q; use auto, always or never", c.DirectWrites))
	}
	faults = append(faults, wal.Config{Dir: "-", SegmentSize: c.SegmentSize, Sync: c.Sync}.Validate())
	return errors.Join(faults...)
}

// directWrites maps the values of Config.DirectWrites to the log's.
var directWrites = map[string]wal.DirectWrites{"": wal.DirectAuto, "auto": wal.DirectAuto, "always": wal.DirectAlways, "never": wal.DirectNever}

// validateAddresses checks the form of every address, and that clients have a port to connect to.
func (c Config) validateAddresses() error {
	_, err := proxy.ParseTrusted(c.TrustedProxies)
	_, hostsErr := c.bridgeHosts()
	faults := []error{err, hostsErr, c.Stream.validate()}
	for _, port := range c.SingleStackPorts {
		if _, err := strconv.ParseUint(port, 10, 16); err != nil {
			faults = append(faults, fmt.Errorf("single-stack port %q is not a port number", port))
		}
	}
	all := c.listeners()
	if !slices.ContainsFunc(all, func(l listener) bool { return !l.answersProbes() && !l.optional }) {
		all = slices.Insert(all, 0, listener{service: serviceAMQP}) // reported as an empty address
	}
	for _, l := range all {
		subject, list := "listen address %q", addresses(l.address)
		switch {
		case l.service == serviceMQTT:
			subject = "address %q for MQTT"
		case l.service == serviceStream:
			subject = "address %q for the stream protocol"
		case l.service == serviceSTOMP:
			subject = "address %q for STOMP"
		case l.webSocket:
			subject = "address %q for AMQP over WebSocket"
		case l.secure:
			subject = "tls: listen address %q"
		case l.service == serviceAPI:
			subject = "address %q of the management API"
		case l.service == serviceMetrics:
			subject = "address %q for metrics"
		}
		if l.answersProbes() {
			list = []string{l.address} // these take one address only
		}
		for _, address := range list {
			if l.address == "" {
				faults = append(faults, errors.New(`listen address "" leaves no port for clients; set --listen, --tls-listen or --mqtt`))
			} else if _, _, err := net.SplitHostPort(address); err != nil {
				faults = append(faults, fmt.Errorf(subject+" is not host:port: %w", address, err))
			}
		}
	}
	return errors.Join(faults...)
}

// amqp returns the settings of AMQP connections. Those of 0-10 log in like those of 1.0, and have the limits of 0-9-1.
func (c Config) amqp() *amqpmux.Config {
	cfg := amqp091.Config{
		ChannelMax: c.ChannelMax, MaxMessageSize: uint64(c.MaxMessageSize), Heartbeat: c.Heartbeat, Version: c.Version, SASL: c.saslWithout(access.Anonymous),
	}.WithDefaults()
	if c.NoHeartbeat {
		cfg.Heartbeat = 0
	}
	return &amqpmux.Config{AMQP091: cfg, AMQP1: c.amqp1(), AMQP010: amqp010.Config{
		SessionMax: cfg.ChannelMax, Heartbeat: cfg.Heartbeat, MaxMessageSize: int(cfg.MaxMessageSize), MaxHeld: cfg.MaxHeld,
		SASL: c.amqp1SASL(), VHost: c.First.access().VHost.Name, Version: c.Version,
	}}
}

const (
	maxMessageSize = 512 << 20           // WIRE-15
	maxHeartbeat   = 65535 * time.Second // a 16-bit field on the wire
)

// MemoryLimit is a number of bytes, or a share of what the process may use.
type MemoryLimit = alarm.Limit

// UsableMemory returns the bytes of memory that this process may use: the machine's, or the limit of its control groups. The share in
// a MemoryLimit refers to this amount.
func UsableMemory() uint64 { return alarm.Usable() }
