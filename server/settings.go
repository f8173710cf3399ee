package server

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/cluster/peer"
	"github.com/millrace-mq/millrace/server/internal/role"
)

// settings resolves a valid configuration for the node. The caller must not change c afterwards.
func (c *Config) settings() *role.Settings {
	hosts, _ := c.bridgeHosts() // already validated
	return &role.Settings{
		Broker: c.broker(), Logins: c.Logins.steps, MemoryLimit: int64(min(c.MemoryLimit.InBytes(), math.MaxInt64)),
		AMQP: c.amqp(), MQTT: c.mqtt(), Streams: c.streams(), STOMP: c.stomp(), StallTimeout: c.StallTimeout, BridgeHosts: hosts,
		PathPrefix: string(c.pathPrefix()), MetricsPerObject: c.MetricsPerObject, LogTool: c.LogTool, Shared: c.sharedSettings,
		Schemas: &bodies.Library{Paths: c.Schemas},
	}
}

// broker returns the settings of the broker, except its login back ends.
func (c *Config) broker() broker.Config {
	queueType, _ := policy.ParseType(c.DefaultQueueType) // already validated
	t := &c.Transactions
	return broker.Config{
		Data: c.Data, Sync: c.Sync, Direct: directWrites[c.DirectWrites], SegmentSize: c.SegmentSize, RetainBytes: c.RetainBytes,
		UndoTime: c.UndoTime, MaxHistoryTime: c.MaxHistoryTime, KeepsAudit: true,
		RetainTime: c.RetainTime, CheckpointEvery: c.CheckpointEvery, Repair: c.Repair, Logger: c.Logger, Logs: c.Cluster.Groups,
		ConsumerTimeout: c.ConsumerTimeout, HeavyRate: c.HeavyRate, KeepUnroutable: c.KeepUnroutable, SyncGather: c.SyncGather,
		EveryReturnFails: c.NackCounts, Alarms: alarm.Config{Memory: c.MemoryLimit, DiskFree: uint64(c.DiskFreeLimit)},
		HostDefaults: c.VHostDefaults, FirstStart: c.First.access(), NewClusterName: c.First.clusterName(), LoopbackUsers: c.loopbackUsers(), Limits: access.NodeLimits(c.Limits),
		LoginWait: c.LoginWait, Version: c.Version, DefaultQueueType: queueType, TopicQueues: c.mqtt().TopicQueues(),
		SkipFullSessions:         c.MQTT.SkipFullSessions,
		IgnoreTransactionHeaders: t.IgnoreHeaders, CheckAfter: t.CheckAfter, Checks: t.Checks, OutcomeTime: t.OutcomeTime,
		MaxBranches: t.MaxOpen, MaxBranchMessages: t.MaxMessages, MaxBranchBytes: t.MaxSize, Temporary: c.Temporary,
		Identity: sync.OnceValue(func() string { return folderIdentity(c.Data) }),
	}
}

// folderIdentity returns a text that differs between copies of a data folder, and survives a restart.
func folderIdentity(data string) string {
	host, _ := os.Hostname() // each part may be missing
	machine, _ := os.ReadFile("/etc/machine-id")
	var folder syscall.Stat_t
	_ = syscall.Stat(data, &folder)
	path, _ := filepath.Abs(data)
	sum := sha256.Sum256(fmt.Appendln(nil, host, machine, path, folder.Ino))
	return hex.EncodeToString(sum[:8])
}

// bridgeHosts returns the hosts that bridges may dial.
func (c *Config) bridgeHosts() (bridge.Hosts, error) {
	hosts, err := bridge.ParseHosts(c.BridgeHosts)
	if err != nil {
		return hosts, fmt.Errorf("bridge hosts: %w", err)
	}
	return hosts, nil
}

// Reconfigure applies the settings that can change while the server runs: Limits, MemoryLimit, DiskFreeLimit and BridgeHosts;
// MaxMessageSize, Heartbeat, StallTimeout, CertificateName and AMQP1 for new connections; and the names of the files that ReloadCertificates and
// ReloadDefinitions read. Exceeding a new limit disconnects no client and deletes nothing. Reconfigure fails only if Validate does,
// and then changes nothing.
func (s *Server) Reconfigure(cfg Config) error {
	if err := cfg.Validate(); err != nil {
		return err
	}
	s.definitions.SetPath(cfg.Definitions, cfg.DefinitionsStrict)
	if s.certificates != nil {
		s.certificates.name(cfg.TLS)
	}
	if s.httpsCertificates != nil {
		s.httpsCertificates.name(cfg.httpsTLS())
	}
	next := *s.config
	next.Limits, next.MemoryLimit, next.DiskFreeLimit = cfg.Limits, cfg.MemoryLimit, cfg.DiskFreeLimit
	next.MaxMessageSize, next.Heartbeat, next.NoHeartbeat = cfg.MaxMessageSize, cfg.Heartbeat, cfg.NoHeartbeat
	next.StallTimeout, next.CertificateName, next.AMQP1 = cfg.StallTimeout, cfg.CertificateName, cfg.AMQP1
	next.BridgeHosts = cfg.BridgeHosts
	s.node.Reconfigure(next.settings())
	return nil
}

// ReloadDefinitions reads the definitions file again and applies it; in a cluster, the leader does. An error in the file changes nothing.
func (s *Server) ReloadDefinitions() error { return s.node.ReloadDefinitions() }

// ReloadClusterSecret reads the cluster's secret file again, for new connections. An error leaves the old secrets in use.
func (s *Server) ReloadClusterSecret() error { return s.node.ReloadSecret() }

// SetClusterPeers replaces [ClusterConfig.Peers], so that more nodes can join or a node can move. It removes no member, and this node's own
// entry must stay the same. An error leaves the old list in use.
func (s *Server) SetClusterPeers(list string) error {
	peers, err := peer.ParseList(list)
	if err != nil {
		return err
	}
	return s.node.SetPeers(peers)
}
