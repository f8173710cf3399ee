package main

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/wal"
)

// serveFlags receives the flags of serve: the configuration itself, and the values that need converting first. Each group of flags has
// a method, and they are called in the order of the help text.
type serveFlags struct {
	flags               *pflag.FlagSet
	cfg                 server.Config
	http, mqtt, sync    string
	logLevel, logFormat string
	// As flags, 0 disables these; in server.Config, 0 selects the default.
	consumerTimeout, loginWait, stallTimeout time.Duration
	heavyRate                                int64
}

func (f *serveFlags) declare(flags *pflag.FlagSet) {
	f.flags = flags
	flags.StringVar(&f.cfg.Data, "data", "millrace-data", "data `folder`; created if missing")
	f.listeners(flags)
	f.access(flags)
	f.logins(flags)
	f.limits(flags)
	f.storage(flags)
	f.cluster(flags)
	f.alarms(flags)
	f.clients(flags)
	flags.StringVar(&f.cfg.Definitions, "definitions", "",
		"definitions `file` with users, queues, policies and so on, as RabbitMQ exports them; read again on SIGHUP")
	flags.BoolVar(&f.cfg.DefinitionsStrict, "definitions-strict", false,
		"refuse a definitions file if any part of it would be skipped")
	flags.BoolVar(&f.cfg.Repair, "repair", false,
		"start even if log files are unreadable or have damaged headers; records in unreadable files are lost")
	flags.StringVar(&f.logLevel, "log-level", "info", "lowest `level` that is logged: debug, info, warn or error")
	flags.StringVar(&f.logFormat, "log-format", "text", "`format` of the log: text or json")
}

// complete registers shell completions for the flag values.
func (f *serveFlags) complete(c *cobra.Command) {
	command.Folder(c, "data")
	completeLogins(c)
	command.Choices(c, "sync", "disk\twhen fdatasync has returned", "os\twhen the kernel has it")
	command.Choices(c, "log-level", "debug", "info", "warn", "error")
	command.Choices(c, "log-format", "text", "json")
	command.Choices(c, "tls-verify", "none", "peer\tif the client sends one", "require")
	command.Choices(c, "tls-cert-name", "distinguished_name", "common_name", "subject_alternative_name")
}

// defaultHTTP is where RabbitMQ's tools look for the management API.
const defaultHTTP = "127.0.0.1:15672"

func (f *serveFlags) listeners(flags *pflag.FlagSet) {
	flags.StringVar(&f.cfg.Listen, "listen", "127.0.0.1:5672", "`address` for AMQP clients, or several with commas between; port 0 takes a free one, and none leaves only the TLS and WebSocket ports")
	flags.StringVar(&f.cfg.TLSListen, "tls-listen", "", "`address` for AMQP over TLS, usually port 5671")
	flags.StringVar(&f.cfg.WebSocketListen, "amqp-ws", "", "`address` for AMQP over WebSocket, at any path")
	flags.StringVar(&f.cfg.WebSocketTLSListen, "amqp-wss", "", "`address` for AMQP over WebSocket with TLS")
	flags.StringSliceVar(&f.cfg.WebSocketOrigins, "amqp-ws-origins", nil, "`origins` of web pages that may use AMQP over WebSocket, such as https://shop.example; without any, all may")
	flags.BoolVar(&f.cfg.ProxyProtocol, "amqp-proxy-protocol", false, "require a PROXY protocol header, which names the real client, on all AMQP ports")
	flags.StringSliceVar(&f.cfg.TrustedProxies, "trusted-proxies", nil, "`addresses` and networks, such as 10.0.0.0/24, that may connect to ports with the PROXY protocol; without any, all may")
	flags.StringVar(&f.http, "http", defaultHTTP, "`address` of the management API, or none")
	flags.StringVar(&f.cfg.HTTPSListen, "https", "", "`address` of the management API over TLS, usually port 15671")
	f.declareMQTT(flags)
	tls := &f.cfg.TLS
	flags.StringVar(&tls.CertificateFile, "tls-cert", "",
		"`file` with the server certificate and intermediate certificates, in PEM or DER")
	flags.StringVar(&tls.KeyFile, "tls-key", "", "`file` with the private key of the certificate, in PEM or DER, not encrypted")
	flags.StringVar(&tls.AuthorityFile, "tls-ca", "",
		"`file` with the authorities that sign clients' certificates, in PEM or DER")
	flags.StringVar((*string)(&tls.Verify), "tls-verify", string(server.VerifyNone),
		"check client certificates: none, peer (if the client sends one) or require (each client must send one)")
	flags.StringVar(&f.cfg.CertificateName, "tls-cert-name", "distinguished_name",
		"`part` of a client's certificate that is its user name: distinguished_name, common_name or subject_alternative_name")
	flags.StringVar(&f.cfg.MetricsListen, "metrics", "",
		"`address` for Prometheus without login, usually port 15692; metrics are on the port of the management API too, with login")
}

func (f *serveFlags) access(flags *pflag.FlagSet) {
	first := &f.cfg.First
	flags.StringVar(&first.User, "default-user", "guest", "`name` of the administrator that is created in a new data folder")
	flags.StringVar(&first.Password, "default-pass", "",
		"`password` of that user, guest if not set; the environment variable MILLRACE_DEFAULT_PASS keeps it out of process lists")
	flags.StringVar(&first.VHost, "default-vhost", "/", "virtual host to which that user has full access")
	flags.StringSliceVar(&f.cfg.LoopbackUsers, "loopback-users", []string{"guest"},
		"`users` who may connect from this machine only, separated by commas, or none")
}

func (f *serveFlags) limits(flags *pflag.FlagSet) {
	limits := &f.cfg.Limits
	flags.IntVar(&limits.Connections, "max-connections", 0, "maximum number of connections; 0 means no limit")
	flags.IntVar(&limits.Channels, "max-channels", 0,
		"maximum number of channels, of all connections together; 0 means no limit")
	flags.IntVar(&limits.ConsumersPerChannel, "max-consumers-per-channel", 0,
		"maximum number of consumers on a channel; 0 means no limit")
	flags.IntVar(&limits.Queues, "max-queues", 0, "maximum number of queues in all virtual hosts; 0 means no limit")
	flags.IntVar(&limits.Exchanges, "max-exchanges", 0,
		"maximum number of exchanges in all virtual hosts, the seven predeclared ones of each included; 0 means no limit")
}

func (f *serveFlags) storage(flags *pflag.FlagSet) {
	flags.StringVar(&f.sync, "sync", "disk",
		"confirm a message once it is on disk (disk: fdatasync has returned) or once the kernel has it (os)")
	flags.StringVar(&f.cfg.DirectWrites, "direct-writes", "auto",
		"write the log past the page cache, which saves CPU time but leaves backlogs on disk only: auto (at high rates), always or never")
	flags.Var(sizeVar(&f.cfg.SegmentSize, 64<<20), "segment-size", "size of the log's files, 16KiB to 4GiB")
	flags.DurationVar(&f.cfg.SyncGather, "sync-gather", 5*time.Millisecond, "let steady publishers that do not wait for their confirms share a sync, for at most this long; 0 disables it")
	flags.Var(sizeVar(&f.cfg.RetainBytes, 1<<30), "retain-bytes",
		"keep at least this much recent history, consumed messages included, if disk space allows")
	flags.DurationVar(&f.cfg.RetainTime, "retain-time", 0, "keep history for at least this long, if disk space allows")
	flags.BoolVar(&f.cfg.KeepUnroutable, "keep-unroutable", true, "keep messages that no binding matches, in up to a quarter of the history, for 'millrace rescue'")
	flags.DurationVar(&f.cfg.CheckpointEvery, "checkpoint-every", 5*time.Second,
		"save a checkpoint at least this often; a restart replays the log from the last one")
	flags.Var(sizeVar(&f.cfg.MaxMessageSize, 16<<20), "max-message-size", "largest message accepted, up to 512MiB")
}

func (f *serveFlags) alarms(flags *pflag.FlagSet) {
	f.cfg.MemoryLimit = server.MemoryLimit{Share: 0.6}
	flags.Var((*memoryLimit)(&f.cfg.MemoryLimit), "memory-limit",
		"block publishers while the broker uses more memory than this: a size, or a share of the memory of the machine or control group; 0 disables it")
	flags.Var(sizeVar(&f.cfg.DiskFreeLimit, 50_000_000), "disk-free-limit",
		"block publishers while less disk space than this is free; 0 disables it")
}

func (f *serveFlags) clients(flags *pflag.FlagSet) {
	flags.DurationVar(&f.consumerTimeout, "consumer-timeout", 30*time.Minute,
		"time that a consumer has to ack a delivery, unless its queue sets another; 0 disables it")
	flags.BoolVar(&f.cfg.NackCounts, "quorum-nack-counts", false,
		"count requeues by basic.nack and basic.recover towards the delivery limit of quorum queues, as RabbitMQ 3.8 to 4.2 do")
	flags.Var(sizeVar(&f.heavyRate, 16<<20), "heavy-rate",
		"throttle heavy publishers to this many bytes per second and CPU while light publishers are active; reads from disk then get at least twice that; 0 disables it")
	flags.DurationVar(&f.cfg.Heartbeat, "heartbeat", time.Minute, "heartbeat interval offered to clients")
	flags.DurationVar(&f.loginWait, "login-wait", 5*time.Second,
		"longest wait of a login after others from the same address have failed; 0 disables it")
	flags.DurationVar(&f.stallTimeout, "stall-timeout", 30*time.Minute,
		"close a connection whose client stops in the middle of a message, or of taking data, for this long; 0 disables it")
}

// config returns the configuration that the flags describe, without a logger, or all its errors.
func (f *serveFlags) config() (server.Config, error) {
	cfg := f.cfg
	cfg.Version = version
	if cfg.TLS.Verify == server.VerifyNone {
		cfg.TLS.Verify = ""
	}
	cfg.HTTPListen, cfg.HTTPOptional = f.http, !f.flags.Changed("http")
	cfg.MQTT.Listen, cfg.MQTT.Optional = f.mqtt, !f.flags.Changed("mqtt")
	for _, address := range []*string{
		&cfg.Listen, &cfg.TLSListen, &cfg.WebSocketListen, &cfg.WebSocketTLSListen, &cfg.HTTPListen, &cfg.HTTPSListen,
		&cfg.MQTT.Listen, &cfg.MQTT.TLSListen, &cfg.MQTT.WebSocketListen, &cfg.MQTT.WebSocketTLSListen,
	} {
		if *address == "none" {
			*address = ""
		}
	}
	if slices.Equal(cfg.LoopbackUsers, []string{"none"}) {
		cfg.LoopbackUsers = []string{}
	}
	cfg.HeavyRate = cmp.Or(f.heavyRate, -1)
	cfg.SyncGather = cmp.Or(cfg.SyncGather, -1)
	cfg.MQTT.WillGrace = cmp.Or(cfg.MQTT.WillGrace, -1)
	cfg.MQTT.TopicAliases, cfg.MQTT.SysInterval = cmp.Or(cfg.MQTT.TopicAliases, -1), cmp.Or(cfg.MQTT.SysInterval, -1)
	var faults []error
	for _, d := range []struct {
		flag  string
		given time.Duration
		to    *time.Duration
	}{
		{"login-wait", f.loginWait, &cfg.LoginWait},
		{"stall-timeout", f.stallTimeout, &cfg.StallTimeout},
		{"consumer-timeout", f.consumerTimeout, &cfg.ConsumerTimeout},
	} {
		if *d.to = cmp.Or(d.given, -1); d.given < 0 {
			faults = append(faults, fmt.Errorf("--%s %v is negative", d.flag, d.given))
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

func (f *serveFlags) level() (level slog.Level, err error) {
	if level.UnmarshalText([]byte(f.logLevel)) != nil {
		err = fmt.Errorf("--log-level is %q, not debug, info, warn or error", f.logLevel)
	}
	return level, err
}
