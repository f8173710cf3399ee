package role

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// pauseRestoredBridges replaces the files [groupdir.PauseBridges] by records. It runs before the node can found a cluster, so every
// replica has the pause, whichever leads first. The files go last, so a start after a crash repeats the work.
func pauseRestoredBridges(cfg broker.Config) error {
	data := cfg.Data
	groups, _ := groupdir.List(data) // an unreadable folder fails when it is opened
	var marked []string
	bridged := make(map[string]bool)
	for _, group := range groups {
		cfg.Data = groupdir.Path(data, group)
		_, err := os.Lstat(filepath.Join(cfg.Data, groupdir.PauseBridges))
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) {
			continue // opening an unusable folder gives a better error
		}
		if err == nil && !groupdir.IsMember(cfg.Data) { // otherwise an older version has served the folder, and only a leader may append
			err = broker.AmendClientState(cfg, func(b *broker.Broker) error { return bridge.Pause(b, bridged) })
		}
		if err != nil {
			return fmt.Errorf("pause the restored bridges in %s: %w", cfg.Data, err)
		}
		marked = append(marked, cfg.Data)
	}
	for _, dir := range marked {
		if err := os.Remove(filepath.Join(dir, groupdir.PauseBridges)); err != nil {
			return err
		}
	}
	return groupdir.Sync(marked...)
}
