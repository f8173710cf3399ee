package server

import (
	"context"
	"errors"
	"log/slog"

	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/offsite/restorer"
	"github.com/millrace-mq/millrace/server/internal/role/backup"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
	"github.com/millrace-mq/millrace/tools/restoring"
)

// Compacted reports what Compact did.
type Compacted = broker.Compacted

// Compact removes unneeded records from a data folder's log and compresses the rest. It keeps what an undo or a history-time needs,
// unless all is set. No broker may run on the folder. If ctx ends early, the folder stays consistent.
func Compact(ctx context.Context, data string, all bool, logger *slog.Logger) (Compacted, error) {
	if err := RefuseClusterMember(data); err != nil {
		return Compacted{}, err
	}
	return broker.Compact(ctx, broker.Config{Data: data, Logger: logger}, all)
}

// Rebuilt describes a rebuilt index.
type Rebuilt struct {
	Aside    string // path of the old index; empty if there was none
	Replayed int    // records
	Queues   int
	Messages int
}

// RebuildIndex sets a data folder's index aside and rebuilds it from the log. No broker may run on the folder. If
// repair is set, it skips messages whose queues were declared in damaged records.
func RebuildIndex(data string, repair bool, logger *slog.Logger) (Rebuilt, error) {
	if err := RefuseClusterMember(data); err != nil {
		return Rebuilt{}, err
	}
	r, aside, err := broker.RebuildIndex(broker.Config{Data: data, Repair: repair, Logger: logger})
	return Rebuilt{Aside: aside, Replayed: r.Replayed, Queues: r.Queues, Messages: r.Messages}, err
}

// RestateIndex writes the topology and the streams' offsets from a data folder's index into its log. Call it after a repair has removed
// records and before RebuildIndex, so that no sound message is lost with them. No broker may run on the folder.
func RestateIndex(data string, logger *slog.Logger) error {
	if err := RefuseClusterMember(data); err != nil {
		return err
	}
	return broker.RestateIndex(broker.Config{Data: data, Logger: logger})
}

// BackupFolder copies a data folder to an empty or missing folder, given by its absolute path. No broker may run on the data folder, which
// stays unchanged. Errors are those of control.Operator.
func BackupFolder(ctx context.Context, data, to, version string, logger *slog.Logger) (control.Backup, error) {
	return backup.Folder(ctx, data, to, version, logger)
}

// CheckDefinitions reads the content of a definitions file. Its error joins one for each part that a broker would skip.
func CheckDefinitions(data []byte) error {
	d, err := definitions.Parse("definitions", data)
	if err != nil {
		return err
	}
	for _, line := range d.Skipped.Lines() {
		err = errors.Join(err, errors.New(line))
	}
	return err
}

// CheckBridgeFiles reads the certificate files of the bridges in a definitions file. It ignores the faults that [CheckDefinitions] reports.
func CheckBridgeFiles(data []byte) error {
	d, err := definitions.Parse("definitions", data)
	if err != nil {
		return nil
	}
	for _, b := range d.Bridges {
		for _, u := range b.URIs {
			err = errors.Join(err, bridge.CheckFiles(u))
		}
	}
	return err
}

// OpenContinuousBackup opens what a broker has written to [BackupConfig.To], for tools.Offline.
func OpenContinuousBackup(cfg restoring.Config) (restoring.Source, error) { return restorer.Open(cfg) }
