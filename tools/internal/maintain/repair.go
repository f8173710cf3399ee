package maintain

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/sys/owner"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/internal/choice"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/wal"
)

// repairLine is a line of 'millrace log verify --repair --json' that describes a change.
type repairLine struct {
	Kind    string `json:"kind"` // replaced or index
	File    string `json:"file,omitempty"`
	Aside   string `json:"aside,omitempty"`
	Instead string `json:"instead,omitempty"`
	From    uint64 `json:"from,omitempty"`
	To      uint64 `json:"to,omitempty"`
	Kept    int    `json:"kept"`
	Lost    int    `json:"lost"` // -1 if unknown
	text    string
}

// repair repairs the log, then the index, and verifies the result.
func (v *verification) repair() error {
	if check := v.offline.CheckRepair; check != nil {
		if err := check(v.data); err != nil {
			return err
		}
	}
	if err := owner.Become(v.data); err != nil {
		return err
	}
	release, err := logscan.LockExclusive(v.data)
	if err != nil {
		return err
	}
	release = sync.OnceFunc(release)
	defer release()
	before, err := v.checkLog()
	if err != nil {
		return err
	}
	for _, fault := range before.Faults {
		if err := v.print(faultOfLog(&fault), fault.Error()); err != nil {
			return err
		}
	}
	if len(before.Faults) > 0 {
		if err := groupdir.EndLine(v.data); err != nil {
			return err
		}
	}
	// The index remembers what lost records up to its mark have said about deliveries and offsets. Nothing remembers the others.
	mark := indexMark(v.data)
	if mark > before.Last {
		if err := groupdir.MarkRewound(v.data); err != nil {
			return err
		}
	}
	aside := filepath.Join(v.data, groupdir.QuarantinePrefix+time.Now().UTC().Format("20060102T150405.000"))
	// The faults have been printed, so the log's own warnings are discarded.
	if err := wal.Repair(v.command.Context(), logscan.LogDir(v.data), aside, slog.New(slog.DiscardHandler), func(m wal.Repaired) error {
		if m.Lost != 0 && m.To > mark {
			if err := groupdir.MarkRewound(v.data); err != nil {
				return err
			}
		}
		return v.recordRepair(aside, describeRepair(m))
	}); err != nil {
		return err
	}
	release() // checking and rebuilding the index take the lock themselves
	checked, err := checkIndex(v.command, v.data)
	if err != nil {
		return err
	}
	if len(checked.Faults) > 0 {
		// Only an index that is sound in itself has a mark. It may differ from the log just by the records that were lost.
		if len(before.Faults) > 0 && checked.Mark > 0 && v.offline.RestateIndex != nil {
			if err := v.offline.RestateIndex(v.data, warningLogger(v.command)); err != nil {
				return err
			}
		}
		if err := v.rebuild(aside, checked); err != nil {
			return err
		}
	}
	if len(before.Faults)+len(checked.Faults) > 0 {
		choice.SayChangedFolder(v.command.ErrOrStderr(), v.data)
	}
	return v.run()
}

// indexMark returns the record up to which a data folder's index is complete, or 0 if it is missing or unusable.
func indexMark(data string) segment.LSN {
	if !groupdir.Has(data, "index") || groupdir.Has(data, index.RebuildMarker("index")) {
		return 0
	}
	store, err := index.Open(index.Config{Dir: filepath.Join(data, "index"), ReadOnly: true})
	if err != nil {
		return 0
	}
	defer store.Close()
	return store.Mark()
}

// rebuild rebuilds the index, and moves the old one to the quarantine folder.
func (v *verification) rebuild(aside string, checked indexReport) error {
	for _, f := range checked.Faults {
		if err := v.print(faultOfIndex(&f), f.String()); err != nil {
			return err
		}
	}
	done, err := v.offline.RebuildIndex(v.data, true, warningLogger(v.command))
	if err != nil {
		return err
	}
	r := repairLine{
		Kind: "index", File: filepath.Join(v.data, "index"), Kept: done.Messages,
		text: fmt.Sprintf("%s: rebuilt: %s, %s",
			filepath.Join(v.data, "index"), units.Count(done.Queues, "queue"), units.Count(done.Messages, "message")),
	}
	if done.Aside != "" {
		if err := os.MkdirAll(aside, 0o750); err != nil {
			return err
		}
		r.Aside = filepath.Join(aside, "index")
		if err := os.Rename(done.Aside, r.Aside); err != nil {
			return err
		}
		r.text += "; the damaged one was moved to " + r.Aside
	}
	return v.recordRepair(aside, r)
}

// describeRepair describes the repair of a log file.
func describeRepair(m wal.Repaired) repairLine {
	r := repairLine{
		Kind: "replaced", File: m.Path, Aside: m.Aside, Instead: m.Instead, From: uint64(m.From), To: uint64(m.To),
		Kept: m.Kept, Lost: m.Lost,
	}
	switch {
	case m.Path == "":
		r.text = fmt.Sprintf("records %d to %d are missing and lost; %s fills the gap", m.From, m.To, m.Instead)
	case m.Instead == "":
		r.text = fmt.Sprintf("%s: moved to %s; its records are in other files", m.Path, m.Aside)
	case m.Lost < 0:
		r.text = fmt.Sprintf("%s: unreadable, records %d to %d are lost; moved to %s", m.Path, m.From, m.To, m.Aside)
	default:
		r.text = fmt.Sprintf("%s: repaired as %s: %s kept, %d lost; the damaged one was moved to %s",
			m.Path, filepath.Base(m.Instead), units.Count(m.Kept, "record"), m.Lost, m.Aside)
	}
	return r
}

// recordRepair prints a change, and appends it to the report in the quarantine folder.
func (v *verification) recordRepair(aside string, r repairLine) error {
	if err := os.MkdirAll(aside, 0o750); err != nil {
		return err
	}
	report, err := os.OpenFile(filepath.Join(aside, "report.txt"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o640)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(report, r.text)
	if err := errors.Join(err, report.Sync(), report.Close()); err != nil {
		return err
	}
	return v.print(r, r.text)
}

// print prints the text, or with --json the object.
func (v *verification) print(object any, text string) error {
	if v.asJSON {
		return display.JSON(v.command.OutOrStdout(), object)
	}
	return display.Print(v.command.OutOrStdout(), text+"\n")
}
