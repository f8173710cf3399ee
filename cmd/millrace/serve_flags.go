package main

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/bits"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/wal"
)

// serveFlags receives the flags of serve: the configuration itself, and the values that need converting first. Each group of flags has
// a method, and they are called in the order of the sample configuration.
type serveFlags struct {
	flags               *pflag.FlagSet
	cfg                 server.Config
	amqp1               amqp1Flags
	http, mqtt, sync    string
	logLevel, logFormat string
	vhostDefaults       string
	tlsDepth            int
	// As flags, 0 disables these; in server.Config, 0 selects the default.
	consumerTimeout, loginWait, stallTimeout, rebalanceAfter time.Duration
	heavyRate                                                int64
}

func (f *serveFlags) declare(flags *pflag.FlagSet) {
	f.flags = flags
	flags.StringVar(&f.cfg.Data, "data", "millrace-data", "data `folder`; created if missing")
	f.listeners(flags)
	f.tls(flags)
	f.access(flags)
	f.logins(flags)
	f.limits(flags)
	f.storage(flags)
	f.backup(flags)
	f.cluster(flags)
	f.alarms(flags)
	f.clients(flags)
	f.transactions(flags)
	f.amqp1.declare(flags)
	flags.StringVar(&f.cfg.Definitions, "definitions", "",
		"definitions `file` in RabbitMQ's export format, or a folder of such files; applied at startup and on SIGHUP")
	flags.BoolVar(&f.cfg.DefinitionsSkipIfUnchanged, "definitions-skip-if-unchanged", false, "apply the definitions only if they differ from the last ones applied")
	flags.BoolVar(&f.cfg.DefinitionsStrict, "definitions-strict", false,
		"also refuse the harmless parts of an export that would be skipped")
	flags.BoolVar(&f.cfg.Repair, "repair", false,
		"start even if log files are missing, unreadable or have damaged headers; their unreadable records are lost")
	flags.StringVar(&f.logLevel, "log-level", "info", "minimum log `level`: debug, info, warn or error")
	flags.StringVar(&f.logFormat, "log-format", "text", "log `format`: text or json")
}

// complete registers shell completions for the flag values.
func (f *serveFlags) complete(c *cobra.Command) {
	command.Folder(c, "data")
	completeLogins(c)
	command.Choices(c, "sync", "disk\twhen fdatasync has returned", "os\twhen the kernel has it")
	command.Choices(c, "log-level", "debug", "info", "warn", "error")
	command.Choices(c, "mqtt-overlap-copies", "none", "5.0", "all")
	command.Choices(c, "log-format", "text", "json")
	command.Choices(c, "tls-verify", "none", "peer\tif the client sends one", "require")
	command.Choices(c, "https-verify", "none", "peer\tif the client sends one", "require")
	command.Choices(c, "tls-min-version", "1.2", "1.3")
	command.Choices(c, "https-min-version", "1.2", "1.3")
	command.Choices(c, "tls-cert-san-type", "dns", "ip", "email", "uri")
	command.Choices(c, "default-queue-type", "classic", "quorum", "stream")
	command.Choices(c, "tls-cert-name", "distinguished_name", "common_name", "subject_alternative_name")
}

// defaultHTTP is where RabbitMQ's tools look for the management API.
const defaultHTTP = "127.0.0.1:15672"

func (f *serveFlags) listeners(flags *pflag.FlagSet) {
	flags.StringVar(&f.cfg.Listen, "listen", "127.0.0.1:5672", "`addresses` for AMQP, comma-separated, or none; port 0 picks a free port")
	flags.StringVar(&f.cfg.TLSListen, "tls-listen", "", "`address` for AMQP over TLS, usually port 5671")
	flags.StringSliceVar(&f.cfg.SingleStackPorts, "single-stack-ports", nil, "TCP `ports` on which 0.0.0.0 means only IPv4, and [::] only IPv6; on other ports, either means both")
	flags.StringVar(&f.cfg.WebSocketListen, "amqp-ws", "", "`address` for AMQP over WebSocket, at any path")
	flags.StringVar(&f.cfg.WebSocketTLSListen, "amqp-wss", "", "`address` for AMQP over WebSocket with TLS")
	flags.StringSliceVar(&f.cfg.WebSocketOrigins, "amqp-ws-origins", nil, "web page `origins` allowed to use AMQP over WebSocket, such as https://shop.example; empty allows all")
	flags.BoolVar(&f.cfg.ProxyProtocol, "amqp-proxy-protocol", false, "require a PROXY protocol header on all AMQP ports")
	flags.StringSliceVar(&f.cfg.TrustedProxies, "trusted-proxies", nil, "`addresses` and networks, such as 10.0.0.0/24, allowed to connect to PROXY protocol ports; empty allows all")
	flags.StringVar(&f.http, "http", defaultHTTP, "`address` of the management API and the console, or none")
	flags.StringVar(&f.cfg.HTTPSListen, "https", "", "`address` of the management API and the console over TLS, usually port 15671")
	flags.StringVar(&f.cfg.HTTPPathPrefix, "http-path-prefix", "", "serve the management API and the console below this `path`, such as /mq")
	flags.IntVar(&f.cfg.HTTPMaxConnections, "http-max-connections", 0, "maximum connections to the HTTP management port; 0 means no limit")
	flags.IntVar(&f.cfg.HTTPSMaxConnections, "https-max-connections", 0, "maximum connections to the HTTPS management port; 0 means no limit")
	flags.StringVar(&f.cfg.MetricsListen, "metrics", "", "`address` of the Prometheus endpoint, usually port 15692; the management API also serves /metrics, with a login")
	flags.StringSliceVar(&f.cfg.Schemas, "schema", nil, "Protobuf descriptor sets and Avro schemas, as `files` or folders, with which the console and the API decode bodies")
	flags.BoolVar(&f.cfg.MetricsPerObject, "metrics-per-object", false, "make /metrics return series for every queue, exchange, channel and connection")
	flags.BoolVar(&f.cfg.MetricsLogin, "metrics-login", false, "require a login on the Prometheus endpoint")
	f.declareMQTT(flags)
	f.declareStream(flags)
	f.declareSTOMP(flags)
}

func (f *serveFlags) tls(flags *pflag.FlagSet) {
	tls := &f.cfg.TLS
	flags.StringVar(&tls.CertificateFile, "tls-cert", "",
		"server certificate `file`, including any intermediate certificates")
	flags.StringVar(&tls.KeyFile, "tls-key", "", "private key `file`, unencrypted")
	flags.StringVar(&tls.AuthorityFile, "tls-ca", "",
		"CA certificate `file` for verifying client certificates")
	flags.StringVar((*string)(&tls.Verify), "tls-verify", string(server.VerifyNone),
		"verify client certificates: none, peer (if the client sends one) or require")
	flags.StringVar(&f.cfg.CertificateName, "tls-cert-name", "distinguished_name",
		"client certificate `field` used as the user name: distinguished_name, common_name or subject_alternative_name")
	flags.StringVar(&f.cfg.CertificateSANType, "tls-cert-san-type", "dns", "`type` of the subject alternative name to use: dns, ip, email or uri")
	flags.IntVar(&f.cfg.CertificateSANIndex, "tls-cert-san-index", 0, "which subject alternative name of that type to use, counting from 0")
	flags.StringVar(&tls.MinVersion, "tls-min-version", "", "oldest TLS `version` accepted: 1.2 (the default) or 1.3")
	flags.StringVar(&tls.Ciphers, "tls-ciphers", "", "cipher `suites` accepted on all TLS ports, comma-separated, by their OpenSSL or IANA names; empty means Go's defaults")
	flags.IntVar(&f.tlsDepth, "tls-depth", -1, "maximum number of intermediate certificates in a client's chain; negative means no limit")
	https := &f.cfg.HTTPS
	flags.StringVar(&https.CertificateFile, "https-cert", "", "certificate `file` for --https; defaults to --tls-cert")
	flags.StringVar(&https.KeyFile, "https-key", "", "private key `file` for --https; defaults to --tls-key")
	flags.StringVar(&https.AuthorityFile, "https-ca", "", "CA certificate `file` for --https; defaults to --tls-ca")
	flags.StringVar((*string)(&https.Verify), "https-verify", string(server.VerifyNone), "verify client certificates on --https: none, peer or require; users still log in with a password")
	flags.StringVar(&https.MinVersion, "https-min-version", "", "oldest TLS `version` accepted on --https; defaults to --tls-min-version")
}

func (f *serveFlags) access(flags *pflag.FlagSet) {
	first := &f.cfg.First
	flags.StringVar(&first.User, "default-user", "guest", "`name` of the administrator created on the first start")
	flags.StringVar(&first.Password, "default-pass", "",
		"`password` of the default user, required unless that is guest; use MILLRACE_DEFAULT_PASS to keep it out of the process list")
	flags.StringVar(&first.VHost, "default-vhost", "/", "virtual host created on the first start, with full permissions for the default user; also used by AMQP 1.0 and 0-10 clients that name none")
	flags.StringVar(&f.vhostDefaults, "vhost-defaults", "", "limits and operator policies for new virtual hosts, as a `JSON` list")
	flags.StringSliceVar(&f.cfg.Mechanisms, "auth-mechanisms", []string{"PLAIN", "AMQPLAIN", "EXTERNAL", "ANONYMOUS"},
		"SASL `mechanisms` offered to AMQP clients; EXTERNAL only on ports that verify client certificates, ANONYMOUS only for AMQP 1.0 and 0-10")
	flags.StringSliceVar(&f.cfg.BridgeHosts, "bridge-hosts", nil,
		"`hosts` that shovels and federation may connect to, comma-separated: names, *.domain, addresses or networks, each with an optional :port, or none; default: all")
	flags.StringSliceVar(&f.cfg.LoopbackUsers, "loopback-users", []string{"guest"},
		"`users` who may connect only from localhost, comma-separated, or none")
}

func (f *serveFlags) limits(flags *pflag.FlagSet) {
	limits := &f.cfg.Limits
	flags.IntVar(&limits.Connections, "max-connections", 0, "maximum number of connections; 0 means no limit")
	flags.IntVar(&limits.Channels, "max-channels", 0,
		"maximum number of channels across all connections; 0 means no limit")
	flags.IntVar(&f.cfg.ChannelMax, "max-channels-per-connection", 2047, "maximum number of channels on an AMQP 0-9-1 or 0-10 connection; 0 means 65535")
	flags.IntVar(&limits.ConsumersPerChannel, "max-consumers-per-channel", 0,
		"maximum number of consumers per channel; 0 means no limit")
	flags.IntVar(&limits.Queues, "max-queues", 0, "maximum number of queues across all virtual hosts; 0 means no limit")
	flags.IntVar(&limits.Exchanges, "max-exchanges", 0,
		"maximum number of exchanges across all virtual hosts, including the 7 built-in ones of each; 0 means no limit")
}

func (f *serveFlags) storage(flags *pflag.FlagSet) {
	flags.StringVar(&f.sync, "sync", "disk",
		"when to confirm a message: disk (after fdatasync) or os (once the kernel has it)")
	flags.StringVar(&f.cfg.DirectWrites, "direct-writes", "auto",
		"bypass the page cache when writing the log: auto (at high rates), always or never; saves CPU, but later reads come from disk")
	flags.Var(sizeVar(&f.cfg.SegmentSize, 64<<20), "segment-size", "size of each log file, 16KiB to 4GiB")
	flags.DurationVar(&f.cfg.SyncGather, "sync-gather", 5*time.Millisecond, "maximum time to delay a sync to batch publishers that are not waiting for confirms; 0 disables it")
	flags.Var(sizeVar(&f.cfg.RetainBytes, 1<<30), "retain-bytes",
		"keep at least this much recent history, consumed messages included, if disk space allows")
	flags.DurationVar(&f.cfg.RetainTime, "retain-time", 0, "keep history for at least this long, if disk space allows")
	flags.DurationVar(&f.cfg.UndoTime, "undo-time", 24*time.Hour,
		"keep purged, discarded and deleted messages for this long, if disk space allows; 0 keeps them only as long as the history")
	flags.DurationVar(&f.cfg.MaxHistoryTime, "max-history-time", 0,
		"remove a message from the disk this long after it has left its queues, whatever other settings keep; 0 is no limit")
	flags.BoolVar(&f.cfg.KeepUnroutable, "keep-unroutable", true, "keep unroutable messages for 'millrace rescue', in up to a quarter of the history")
	flags.DurationVar(&f.cfg.CheckpointEvery, "checkpoint-every", 5*time.Second,
		"maximum time between checkpoints; a restart replays the log from the last one")
	flags.Var(sizeVar(&f.cfg.MaxMessageSize, 16<<20), "max-message-size", "maximum message size, up to 512MiB")
}

func (f *serveFlags) alarms(flags *pflag.FlagSet) {
	f.cfg.MemoryLimit = server.MemoryLimit{Share: 0.6}
	flags.Var((*memoryLimit)(&f.cfg.MemoryLimit), "memory-limit",
		"block publishers above this memory use: a size, or a fraction of the machine's or container's memory; 0 disables it")
	flags.Var(sizeVar(&f.cfg.DiskFreeLimit, 50_000_000), "disk-free-limit",
		"block publishers when free disk space falls below this; 0 disables it")
}

func (f *serveFlags) clients(flags *pflag.FlagSet) {
	flags.StringVar(&f.cfg.DefaultQueueType, "default-queue-type", "classic", "`type` of new queues unless the client or the virtual host sets one: classic, quorum or stream")
	flags.DurationVar(&f.consumerTimeout, "consumer-timeout", 30*time.Minute,
		"delivery acknowledgement timeout, unless the queue sets its own; 0 disables it")
	flags.BoolVar(&f.cfg.NackCounts, "quorum-nack-counts", false,
		"count basic.nack and basic.recover towards the delivery limit of quorum queues, as RabbitMQ 3.8 to 4.2 do")
	flags.Var(sizeVar(&f.heavyRate, 16<<20), "heavy-rate",
		"lowest rate, in bytes per second and CPU, to which heavy publishers are throttled when they delay light ones; reads from disk get at least twice that; 0 disables throttling")
	flags.DurationVar(&f.cfg.Heartbeat, "heartbeat", time.Minute, "heartbeat timeout proposed to AMQP clients; 0 leaves it to the client")
	flags.DurationVar(&f.loginWait, "login-wait", 5*time.Second,
		"maximum login delay after failed logins from the same address; 0 disables it")
	flags.DurationVar(&f.stallTimeout, "stall-timeout", 30*time.Minute,
		"close a connection that stops reading, or stops in the middle of a message, for this long; 0 disables it")
}

func (f *serveFlags) transactions(flags *pflag.FlagSet) {
	t, usual := &f.cfg.Transactions, server.DefaultTransactions()
	flags.DurationVar(&t.CheckAfter, "transaction-check-after", usual.CheckAfter,
		"time before the first check-back of a transactional message; each further interval is twice as long, up to an hour")
	flags.IntVar(&t.Checks, "transaction-checks", usual.Checks, "number of check-backs before a transactional message is left to an operator")
	flags.DurationVar(&t.OutcomeTime, "transaction-outcome-time", usual.OutcomeTime,
		"how long the outcome of a transactional message is remembered at most")
	flags.IntVar(&t.MaxOpen, "max-transactions", usual.MaxOpen, "maximum number of open transactional messages and prepared XA branches per virtual host")
	flags.IntVar(&t.MaxMessages, "max-transaction-messages", usual.MaxMessages,
		"maximum number of messages and acks in one such transaction, up to 1000000")
	flags.Var(sizeVar(&t.MaxSize, usual.MaxSize), "max-transaction-size", "maximum size of the messages in one such transaction, up to 512MiB")
	flags.BoolVar(&t.IgnoreHeaders, "ignore-transaction-headers", false, "treat x-transaction-id as an ordinary header, which disables transactional messages")
}

// config returns the configuration that the flags describe, without a logger, or all its errors.
func (f *serveFlags) config() (server.Config, error) {
	cfg := f.cfg
	cfg.Version = version
	if cfg.TLS.Verify == server.VerifyNone {
		cfg.TLS.Verify = ""
	}
	cfg.HTTPListen, cfg.HTTPOptional = f.http, !f.flags.Changed("http")
	cfg.MQTT.Listen, cfg.MQTT.Optional = f.mqtt, !f.asksForMQTT()
	for _, address := range []*string{
		&cfg.Listen, &cfg.TLSListen, &cfg.WebSocketListen, &cfg.WebSocketTLSListen, &cfg.HTTPListen, &cfg.HTTPSListen, &cfg.MetricsListen,
		&cfg.MQTT.Listen, &cfg.MQTT.TLSListen, &cfg.MQTT.WebSocketListen, &cfg.MQTT.WebSocketTLSListen,
		&cfg.Stream.Listen, &cfg.Stream.TLSListen, &cfg.STOMP.Listen, &cfg.STOMP.TLSListen, &cfg.STOMP.WebSocketListen, &cfg.STOMP.WebSocketTLSListen,
	} {
		if *address == "none" {
			*address = ""
		}
	}
	if slices.Equal(cfg.LoopbackUsers, []string{"none"}) {
		cfg.LoopbackUsers = []string{}
	}
	if groups := cfg.Cluster.Groups; groups > 4 && !f.flags.Changed("segment-size") { // each group reserves four files, even while idle
		cfg.SegmentSize = max(16<<20, int64(256<<20)>>bits.Len(uint(groups-1)))
	}
	if f.tlsDepth >= 0 {
		cfg.TLS.MaxChain = f.tlsDepth + 2
	}
	cfg.ChannelMax = cmp.Or(cfg.ChannelMax, math.MaxUint16)
	cfg.NoHeartbeat = cfg.Heartbeat == 0
	cfg.HeavyRate = cmp.Or(f.heavyRate, -1)
	cfg.SyncGather = cmp.Or(cfg.SyncGather, -1)
	cfg.MQTT.WillGrace = cmp.Or(cfg.MQTT.WillGrace, -1)
	cfg.MQTT.TopicAliases, cfg.MQTT.SysInterval = cmp.Or(cfg.MQTT.TopicAliases, -1), cmp.Or(cfg.MQTT.SysInterval, -1)
	var faults []error
	cfg.AMQP1, faults = f.amqp1.config(f.flags)
	var err error
	if cfg.VHostDefaults, err = server.ParseVHostDefaults(f.vhostDefaults); err != nil {
		faults = append(faults, err)
	}
	for _, d := range []struct {
		flag  string
		given time.Duration
		to    *time.Duration
	}{
		{"login-wait", f.loginWait, &cfg.LoginWait},
		{"stall-timeout", f.stallTimeout, &cfg.StallTimeout},
		{"consumer-timeout", f.consumerTimeout, &cfg.ConsumerTimeout},
		{"cluster-rebalance-after", f.rebalanceAfter, &cfg.Cluster.RebalanceAfter},
	} {
		if *d.to = cmp.Or(d.given, -1); d.given < 0 {
			faults = append(faults, fmt.Errorf("--%s %v is negative", d.flag, d.given))
		}
	}
	t := &cfg.Transactions
	for _, n := range []struct {
		flag  string
		given int64
	}{
		{"transaction-check-after", int64(t.CheckAfter)},
		{"transaction-checks", int64(t.Checks)},
		{"transaction-outcome-time", int64(t.OutcomeTime)},
		{"max-transactions", int64(t.MaxOpen)},
		{"max-transaction-messages", int64(t.MaxMessages)},
		{"max-transaction-size", t.MaxSize},
	} {
		if n.given == 0 { // server.Config would take it for the default
			faults = append(faults, fmt.Errorf("--%s must be more than 0", n.flag))
		}
	}
	switch f.sync {
	case "disk":
		cfg.Sync = wal.SyncDisk
	case "os":
		cfg.Sync = wal.SyncOS
	default:
		faults = append(faults, fmt.Errorf("--sync is %q, not disk or os", f.sync))
	}
	if _, err := f.level(); err != nil {
		faults = append(faults, err)
	}
	if f.logFormat != "text" && f.logFormat != "json" {
		faults = append(faults, fmt.Errorf("--log-format is %q, not text or json", f.logFormat))
	}
	return cfg, errors.Join(append(faults, cfg.Validate())...)
}

// asksForMQTT reports whether a setting shows that clients need the plain MQTT port. The broker must then not start without it.
func (f *serveFlags) asksForMQTT() (asks bool) {
	others := slices.ContainsFunc([]string{"mqtt-tls", "mqtt-ws", "mqtt-wss", "mqtt-sn"}, f.flags.Changed)
	f.flags.VisitAll(func(flag *pflag.Flag) {
		asks = asks || flag.Changed && (flag.Name == "mqtt" || !others && strings.HasPrefix(flag.Name, "mqtt-"))
	})
	return asks
}

func (f *serveFlags) level() (level slog.Level, err error) {
	if level.UnmarshalText([]byte(f.logLevel)) != nil {
		err = fmt.Errorf("--log-level is %q, not debug, info, warn or error", f.logLevel)
	}
	return level, err
}
