package rewind

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/wal"
)

// CatchUp replaces the marks in a data folder's rewound groups by records. It must run before the node can found a cluster, so that every
// replica has the records, whichever leads first. The marks go last, so a start after a crash repeats the work.
func CatchUp(cfg broker.Config) error {
	data := cfg.Data
	if err := markUnannounced(data, cfg.Repair); err != nil {
		return fmt.Errorf("data folder %s: %w", data, err)
	}
	groups, _ := groupdir.List(data) // an unreadable folder fails when it is opened
	var marked []string
	bridged := make(map[string]bool)
	for _, group := range groups {
		if cfg.Data = groupdir.Path(data, group); !groupdir.IsRewound(cfg.Data) {
			continue
		}
		marked = append(marked, cfg.Data)
		if groupdir.IsMember(cfg.Data) { // an older version has served the folder since, and only a leader may append
			continue
		}
		if err := broker.Amend(cfg, func(b *broker.Broker) error { return amend(b, cfg.Data, bridged) }); err != nil {
			return fmt.Errorf("prepare %s after its restore or recovery: %w", cfg.Data, err)
		}
	}
	for _, dir := range marked {
		if err := errors.Join(os.RemoveAll(filepath.Join(dir, groupdir.Rewound)), os.RemoveAll(filepath.Join(dir, groupdir.PauseBridges))); err != nil {
			return err
		}
	}
	return groupdir.Sync(marked...)
}

// amend applies the list in the package's documentation to one group.
func amend(b *broker.Broker, folder string, bridged map[string]bool) error {
	if err := b.DoubtDeliveries(); err != nil {
		return err
	}
	if err := b.SkipOffsets(); err != nil {
		return err
	}
	if err := mqtt.Rewind(b); err != nil || !groupdir.Has(folder, groupdir.PauseBridges) {
		return err
	}
	return bridge.Pause(b, bridged)
}

// markUnannounced marks the rewinds for which no command has run: a backup that is started where it is, and a start that accepts lost records.
func markUnannounced(data string, repair bool) error {
	switch {
	case groupdir.IsMember(data):
	case groupdir.Has(data, groupdir.Manifest) && !groupdir.Has(data, "LOCK"): // no broker has opened it yet
		return groupdir.MarkRestored(data)
	case repair && groupdir.Has(data, "log") && hasLostRecords(data):
		return groupdir.MarkRewound(data)
	}
	return nil
}

// hasLostRecords reads the log without changing it. If that fails, so will the start.
func hasLostRecords(data string) bool {
	log, err := wal.Open(wal.Config{Dir: filepath.Join(data, "log"), Repair: true})
	if err != nil {
		return false
	}
	defer log.Close()
	found := log.Recovery()
	return found.Lost() > 0 || found.Garbled || len(found.Unreadable) > 0
}
