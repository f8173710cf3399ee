package server

import (
	"errors"
	"time"

	"github.com/millrace-mq/millrace/wal"
)

// TemporaryConfig returns the settings of a broker for tests, except Data. It listens on free loopback ports.
//
// Apart from queued messages it takes under 10 MB of disk: the history, at most eight more log files, and the index. A message that is larger
// than a log file gets a file of its own.
func TemporaryConfig() Config {
	const freePort = "127.0.0.1:0"
	return Config{
		Temporary: true, Listen: freePort, HTTPListen: freePort, MQTT: MQTTConfig{Listen: freePort},
		Sync: wal.SyncOS, DirectWrites: "never", SegmentSize: 256 << 10, RetainBytes: 4 << 20, KeepUnroutable: true,
		CheckpointEvery: 250 * time.Millisecond, // only a checkpoint frees log files
		DiskFreeLimit:   1 << 20,                // room for that checkpoint
	}
}

// validateTemporary keeps a temporary broker away from the cluster and the backup of a configuration that it shares with a real one.
func (c Config) validateTemporary() error {
	switch {
	case c.Temporary && c.Cluster.Peers != "":
		return errors.New("a temporary broker cannot join a cluster")
	case c.Temporary && c.Backup.To != "":
		return errors.New("a temporary broker cannot have a continuous backup")
	}
	return nil
}
