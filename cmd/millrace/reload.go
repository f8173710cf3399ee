package main

import (
	"log/slog"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/tools/command"
)

// live lists the settings that can change while the broker runs. server.Server.Reconfigure applies all of them except the log level.
var live = []string{
	"max-connections", "max-channels", "max-consumers-per-channel", "max-queues", "max-exchanges", "memory-limit", "disk-free-limit", "bridge-hosts",
	"max-message-size", "heartbeat", "stall-timeout", "definitions", "definitions-strict", "tls-cert", "tls-key", "tls-ca", "tls-cert-name", "log-level",
	"https-cert", "https-key", "https-ca",
	"amqp1-anonymous-user", "amqp1-anonymous-pass", "amqp1-max-sessions", "amqp1-max-links", "amqp1-link-credit", "amqp1-incoming-window",
	"amqp1-max-frame-size", "amqp1-transaction-timeout", "amqp1-durable-default", "amqp1-address-v1", "amqp1-auto-create-queues",
	"amqp1-advertise-prefixes", "amqp1-sections-in-headers",
}

// reloader reloads the settings on SIGHUP. Only the goroutine that waits for the signal uses it.
type reloader struct {
	started configuration
	level   *slog.LevelVar // of the log
	again   func() (configuration, error)
	inUse   map[string]string // the values of all settings
}

func newReloader(started configuration, level *slog.LevelVar, again func() (configuration, error)) *reloader {
	started.logNotes(started.Logger)
	r := &reloader{started: started, level: level, again: again, inUse: make(map[string]string)}
	started.flags.VisitAll(func(f *pflag.Flag) { r.inUse[f.Name] = f.Value.String() })
	r.setLevel(started)
	return r
}

func (r *reloader) setLevel(from configuration) {
	level, _ := from.serveFlags.level() // already validated
	r.level.Set(level)
}

// reload applies changed settings and logs those that need a restart. If the configuration is invalid, the old settings stay, but the
// files that they name are still reloaded.
func (r *reloader) reload(s *server.Server) {
	logger := r.started.Logger
	clustered := r.started.Cluster.Peers != ""
	if len(r.started.files) == 0 && r.inUse["definitions"] == "" && !r.started.UsesTLS() && !clustered {
		logger.Info("nothing to reload: no configuration file, definitions or certificates are set")
		return
	}
	if next, err := r.again(); err != nil {
		logger.Error("configuration not reloaded; keeping the old settings", "error", command.Line(err))
	} else {
		next.logNotes(logger)
		r.adopt(s, next)
	}
	if r.started.UsesTLS() {
		if err := s.ReloadCertificates(); err != nil {
			logger.Error("TLS certificates not reloaded; keeping the old ones", "error", command.Line(err))
		} else {
			logger.Info("TLS certificates reloaded")
		}
	}
	if clustered {
		if err := s.ReloadClusterSecret(); err != nil {
			logger.Error("cluster secret not reloaded; keeping the old one", "error", command.Line(err))
		} else {
			logger.Info("cluster secret reloaded")
		}
	}
	if r.inUse["definitions"] != "" {
		if err := s.ReloadDefinitions(); err != nil {
			logger.Error("definitions not applied", "error", command.Line(err))
		}
	}
}

// isLive reports whether a setting can change now. TLS settings can only if a port uses TLS.
func (r *reloader) isLive(setting string) bool {
	return slices.Contains(live, setting) && (r.started.UsesTLS() || !strings.HasPrefix(setting, "tls-")) &&
		(r.started.HTTPSListen != "" || !strings.HasPrefix(setting, "https-"))
}

// adopt applies the settings that can change.
func (r *reloader) adopt(s *server.Server, next configuration) {
	logger := r.started.Logger
	var changed, waiting []string
	if err := s.Reconfigure(next.Config); err != nil { // already validated, so this is a bug
		logger.Error("configuration not reloaded", "error", command.Line(err))
		return
	}
	limitGarbage(next.MemoryLimit)
	next.flags.VisitAll(func(f *pflag.Flag) {
		switch value := f.Value.String(); {
		case value == r.inUse[f.Name]:
		case r.isLive(f.Name), f.Name == "cluster-peers" && r.adoptPeers(s, value):
			r.inUse[f.Name] = value
			changed = append(changed, f.Name)
		default:
			waiting = append(waiting, f.Name)
		}
	})
	r.setLevel(next)
	if len(changed) > 0 {
		logger.Info("settings changed", "settings", strings.Join(changed, ", "))
	}
	if len(waiting) > 0 {
		logger.Warn("settings changed that need a restart", "settings", strings.Join(waiting, ", "))
	}
}

// adoptPeers applies a changed list of peers, and reports whether that was possible.
func (r *reloader) adoptPeers(s *server.Server, list string) bool {
	err := s.SetClusterPeers(list)
	if err != nil {
		r.started.Logger.Warn("list of peers not reloaded; keeping the old one", "error", command.Line(err))
	}
	return err == nil
}

// logNotes logs the warnings about the configuration.
func (c configuration) logNotes(logger *slog.Logger) {
	for _, note := range c.notes {
		logger.Warn("configuration: " + note)
	}
}
