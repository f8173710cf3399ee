package maintain

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/restoring"
)

// skipped is the result of a restore that was not needed.
type skipped struct {
	Kind   string `json:"kind"`   // skipped
	Reason string `json:"reason"` // has_data or no_backup
}

// skipUnlessNeeded is --if-needed. It reports whether there is nothing to do. A folder with data needs neither the backup nor its keys,
// so a store that is down does not keep a broker from restarting.
func (o *restoreOptions) skipUnlessNeeded(from string, to destination) (bool, error) {
	if has, err := to.hasData(); err != nil {
		return false, err
	} else if has {
		return true, o.printSkipped("has_data", to.data+" already has data")
	}
	if exists, err := o.backupExists(from); exists || err != nil {
		return false, err
	}
	if to.interrupted() { // so there was a backup
		return false, fmt.Errorf("%s holds an unfinished restore, but %s has no backup; to start without data, empty the data folder", to.data, from)
	}
	return true, o.printSkipped("no_backup", "there is no backup in "+from+" yet")
}

// backupExists reports false only if the location was initialized as a new target, and has no trace of a backup.
func (o *restoreOptions) backupExists(from string) (bool, error) {
	if isOneOff(from) {
		return true, nil
	}
	source, err := o.openContinuous(from)
	if err != nil {
		return false, err
	}
	if _, err = source.List(o.command.Context()); !errors.Is(err, restoring.ErrNoBackup) {
		return true, err
	}
	if below, _ := fs.Glob(os.DirFS(from), "*/"+manifestName); len(below) > 0 { // the pattern is valid
		return false, fmt.Errorf("%s is not a backup, but %s is one", from, filepath.Join(from, filepath.Dir(below[0])))
	}
	if errors.Is(err, restoring.ErrUnseen) {
		return false, fmt.Errorf("%s has no backup, and may be unmounted or misspelt. If this is the broker's first start, run 'millrace target init %s' once",
			from, from)
	}
	return false, nil
}

func (o *restoreOptions) printSkipped(reason, text string) error {
	if *o.asJSON {
		return display.JSON(o.command.OutOrStdout(), skipped{"skipped", reason})
	}
	return display.Printf(o.command.OutOrStdout(), "%s; nothing was restored\n", text)
}

// hasData reports whether a broker would find a log or a membership in the folder.
func (d destination) hasData() (bool, error) {
	if groupdir.CheckRestored(d.data) != nil {
		return false, nil
	}
	entries, err := os.ReadDir(logscan.LogDir(d.data))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	isLogFile := func(e fs.DirEntry) bool { return !e.IsDir() && strings.HasPrefix(e.Name(), "0") } // named after its first record
	return slices.ContainsFunc(entries, isLogFile) || groupdir.IsMember(d.data), nil
}

// interrupted reports whether a restore into the folder was killed.
func (d destination) interrupted() bool {
	entries, _ := os.ReadDir(d.data) // hasData has reported any error
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return isLeftover(e.Name()) || e.Name() == groupdir.Restoring })
}

// verifyStaged keeps a log with faults out of the data folder, if --if-needed is set. The next start would take it for sound data.
func (o *restoreOptions) verifyStaged(staging string, groups []int) error {
	if !o.ifNeeded {
		return nil
	}
	faults, err := verifyLogs(o.command, staging, groups)
	if err == nil && errors.Is(o.printFaults(faults), command.ErrFaults) {
		err = errors.New("the backup's log is damaged, so nothing was restored; to accept the damage, restore it without --if-needed")
	}
	return err
}
