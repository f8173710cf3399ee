package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/cmd/millrace/internal/image"
	"github.com/millrace-mq/millrace/cmd/millrace/output"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/sys/owner"
	"github.com/millrace-mq/millrace/internal/sys/trim"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/tools/command"
)

// serveCommand is 'millrace serve'.
func serveCommand() *cobra.Command {
	var given serveFlags
	var from configFlags
	c := &cobra.Command{
		Use:   "serve",
		Short: "run the broker",
		Long: "Run the broker until SIGINT or SIGTERM. SIGHUP reloads the configuration, definitions and TLS certificates.\n\n" +
			"Every setting is also a key in the configuration file (max-queues = 100) and an environment variable\n" +
			"(MILLRACE_MAX_QUEUES=100). Flags override the environment, which overrides the file.\n\n" +
			"Write sizes as 512KiB, 64MiB or 1GiB, and durations as 500ms, 10m or 72h.",
		Example: `
  millrace serve
  millrace serve --temporary --json
  millrace serve --data /var/lib/millrace --listen 0.0.0.0:5672 --definitions definitions.json
  MILLRACE_DEFAULT_PASS=… millrace serve --default-user ann --default-vhost /shop
  millrace serve --tls-listen 0.0.0.0:5671 --tls-cert server.pem --tls-key server.key
  millrace serve --config /etc/rabbitmq/rabbitmq.conf --print-config`,
		GroupID: command.GroupBroker,
	}
	command.ChecksItsFlags(c)
	from.declare(c)
	given.declare(c.Flags())
	given.complete(c)
	command.HelpBySubject(c, commonFlags, subjects)
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		config, err := configure(c.Flags(), from.file)
		if from.asJSON && !from.print && !config.Temporary {
			err = errors.Join(errors.New("--json needs --print-config or --temporary"), err)
		}
		if err != nil || from.print {
			config.logNotes(newLogger(c.ErrOrStderr(), config.serveFlags.logFormat, nil))
		}
		if err != nil {
			return command.Usage(err)
		}
		if from.print {
			return from.printConfig(c, config)
		}
		if config.Temporary {
			if config.Data, err = os.MkdirTemp(filepath.Split(config.Data)); err != nil {
				return fmt.Errorf("temporary data folder: %w", err)
			}
			defer func() { err = errors.Join(err, os.RemoveAll(config.Data)) }()
		}
		out, log := output.New(output.Own(os.Stdout), silent), output.New(output.Own(os.Stderr), linesLost(config.serveFlags.logFormat))
		defer out.Finish()
		defer log.Finish()
		c.SetOut(out)
		c.SetErr(log)
		level := new(slog.LevelVar)
		config.Logger = newLogger(log, config.serveFlags.logFormat, level)
		config.LogTool = logTool(config.Data)
		return serve(c.Context(), newReloader(config, level, func() (configuration, error) { return configure(c.Flags(), from.file) }), out, from.asJSON)
	}
	return c
}

func silent(int) string { return "" }

// serve runs the broker until ctx is canceled or the broker fails.
func serve(ctx context.Context, r *reloader, out io.Writer, asJSON bool) error {
	cfg := r.started.Config
	// Handle SIGHUP under nohup too: the sender wants a reload, and a reload caused by a closing terminal is harmless.
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	defer signal.Stop(hangup)
	if files := r.started.files; len(files) > 0 {
		cfg.Logger.Info("configuration loaded", "files", strings.Join(files, ", "))
	}
	if owner.Of(cfg.Data).Other() {
		cfg.Logger.Info("started by root; continuing as the user who owns the data folder")
	}
	if err := owner.Become(cfg.Data); err != nil {
		return err
	}
	if _, err := (&bodies.Library{Paths: cfg.Schemas}).Schemas(); err != nil { // no client depends on a schema, so the broker starts
		cfg.Logger.Warn("schema file skipped", "error", err)
	}
	relaxTimers()
	trim.Start()
	limitGarbage(cfg.MemoryLimit)
	s, err := openServer(cfg)
	if err != nil {
		return image.Advise(err)
	}
	if asJSON {
		announceJSON(out, s, cfg)
	} else {
		announce(out, s, cfg)
	}
	for _, address := range s.Addrs(true) {
		cfg.Logger.Info("started TLS (SSL) listener on " + address.String()) // Testcontainers for Go waits for these words
	}
	cfg.Logger.Info("Server startup complete", "version", cfg.Version, "data", cfg.Data) // RabbitMQ's wording, which operators search for
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	notifyReady(cfg.Logger)
	err = untilStopped(ctx, s, r, served, hangup)
	notifyStopping(cfg.Logger)
	if err := errors.Join(err, s.Shutdown()); err != nil {
		return err
	}
	cfg.Logger.Info("stopped")
	return nil
}

// untilStopped waits until the broker must stop, and reloads the settings on each SIGHUP.
func untilStopped(ctx context.Context, s *server.Server, r *reloader, served <-chan error, hangup <-chan os.Signal) error {
	cfg := r.started.Config
	for {
		select {
		case <-ctx.Done():
			cfg.Logger.Info("stopping")
			return nil
		case err := <-served:
			return err
		case <-s.Failed():
			// There is only one log, so no guarantee can be kept any longer. A restart by the supervisor shows whether the disk works again.
			if cfg.Cluster.Peers == "" {
				cfg.Logger.Error("stopping: a write or sync of the message log has failed")
			} else {
				cfg.Logger.Error("stopping: this node cannot continue as a cluster member")
			}
			return nil // Shutdown returns the cause
		case <-hangup:
			notifyReload(cfg.Logger, func() { r.reload(s) })
		}
	}
}

// announce prints the addresses of a broker that has started.
func announce(out io.Writer, s *server.Server, cfg server.Config) {
	fmt.Fprintln(out, startLine(s, cfg))
	listeners := s.Listeners()
	for _, scheme := range []string{"http", "https"} {
		for _, address := range listeners[scheme] {
			fmt.Fprintln(out, "management API on", apiURL(scheme, address, cfg))
		}
	}
	for _, address := range listeners["http/prometheus"] {
		fmt.Fprintf(out, "metrics on http://%s/metrics\n", listenAddress(address))
	}
	if line := mqttLine(s); line != "" {
		fmt.Fprintln(out, line)
	}
	if cfg.Temporary {
		fmt.Fprintln(out, "the data is removed at exit; other commands reach this broker with --data", cfg.Data)
	}
}

// startLine reports the AMQP addresses, the data folder and what was recovered. A member of a cluster recovers later, and
// reports its name instead.
func startLine(s *server.Server, cfg server.Config) string {
	r := s.Recovery()
	recovered := fmt.Sprintf("recovered %s, %s in %v (%s replayed)",
		units.Count(r.Queues, "queue"), units.Count(r.Messages, "message"), r.Duration.Round(100*time.Microsecond), units.Count(r.Replayed, "record"))
	if r.Rebuilt {
		recovered += ", index rebuilt from the log"
	}
	if n := r.Log.Lost(); n > 0 {
		recovered += fmt.Sprintf(", %d damaged records set aside", n)
	}
	if name, address := s.ClusterNode(); address != nil {
		recovered = fmt.Sprintf("cluster node %s on %s", name, listenAddress(address))
	}
	where := slices.Concat(
		describe(s.Addrs(false), "on %s", "%s"), describe(s.Addrs(true), "with TLS on %s", "%s"),
		describe(s.WebSocketAddrs(false), "on ws://%s", "ws://%s"), describe(s.WebSocketAddrs(true), "on wss://%s", "wss://%s"),
		describe(s.StreamAddrs(false), "for streams on %s", "%s"), describe(s.StreamAddrs(true), "for streams with TLS on %s", "%s"),
		describe(s.MQTTSNAddrs(), "for MQTT-SN on udp://%s", "udp://%s"),
		describe(s.STOMPAddrs(false), "for STOMP on %s", "%s"), describe(s.STOMPAddrs(true), "for STOMP with TLS on %s", "%s"),
		describe(s.STOMPWebSocketAddrs(false), "for STOMP on ws://%s", "ws://%s"), describe(s.STOMPWebSocketAddrs(true), "for STOMP on wss://%s", "wss://%s"),
	)
	if len(where) == 0 {
		where = []string{"for MQTT only"}
	}
	return fmt.Sprintf("millrace %s listening %s, data in %s, sync %s, %s",
		cfg.Version, strings.Join(where, ", "), cfg.Data, cfg.Sync, recovered)
}

// describe formats a list of addresses, with one format for the first and another for the rest.
func describe(addresses []net.Addr, format, rest string) (all []string) {
	for _, address := range addresses {
		all = append(all, fmt.Sprintf(format, listenAddress(address)))
		format = rest
	}
	return all
}

// mqttLine reports the MQTT addresses; it is empty if there are none.
func mqttLine(s *server.Server) string {
	plain, secure, web := s.MQTTAddrs()
	each := func(addresses []net.Addr, format string) []string { return describe(addresses, format, format) }
	where := slices.Concat(
		each(plain, "on %s"), each(secure, "with TLS on %s"), each(web, "on ws://%s/ws"), each(s.MQTTSecureWebAddrs(), "on wss://%s/ws"),
	)
	if len(where) == 0 {
		return ""
	}
	return "MQTT " + strings.Join(where, ", ")
}

// apiURL returns the URL of the management API at an address.
func apiURL(scheme string, address net.Addr, cfg server.Config) string {
	return strings.TrimSuffix(scheme+"://"+listenAddress(address)+"/"+strings.Trim(cfg.HTTPPathPrefix, "/"), "/")
}

func listenAddress(a net.Addr) string {
	if strings.HasPrefix(a.String(), "[::]:") {
		return "0.0.0.0" + strings.TrimPrefix(a.String(), "[::]")
	}
	return a.String()
}

// openServer is [server.Open] with few garbage collections.
func openServer(cfg server.Config) (*server.Server, error) {
	if os.Getenv("GOGC") == "" { // otherwise the operator has chosen
		defer trim.Loading()()
	}
	return server.Open(cfg)
}

// limitGarbage keeps garbage from raising the memory alarm, or from exhausting a control group between two checks of the alarm.
func limitGarbage(limit server.MemoryLimit) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return // the operator has chosen
	}
	trim.SetLimit(limit.InBytes())
}
