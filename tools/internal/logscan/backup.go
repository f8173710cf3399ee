package logscan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/restoring"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/tools/selection/timeflag"
	"github.com/millrace-mq/millrace/tools/terminal"
	"github.com/millrace-mq/millrace/wal"
)

const (
	// keptBackupBytes is the memory for fetched log files, which all groups share. It holds three files of the default size.
	keptBackupBytes = 200 << 20
	// publishersLag is more than the time by which a list of publishers follows their messages.
	publishersLag = time.Minute
)

// Backup is the continuous backup that a command reads instead of a data folder.
type Backup struct {
	command  *cobra.Command
	location string
	history  restoring.History
	wanted   restoring.Extent
	group    int         // see selectGroup
	barShown atomic.Bool // a Reader shows its progress, so the downloads must not

	mu      sync.Mutex
	logs    map[int]wal.Source // by group, so that every pass ends with the same record
	readers []*wal.Reader
}

type backupKey struct{}

// BackupOf returns the backup that a running command reads, or nil.
func BackupOf(c *cobra.Command) *Backup {
	if c.Context() == nil {
		return nil
	}
	b, _ := c.Context().Value(backupKey{}).(*Backup)
	return b
}

// AcceptBackup gives a command --backup, which makes [Locate] and [Open] use a continuous backup. open may be nil.
func AcceptBackup(c *cobra.Command, open Opener) {
	var config restoring.Config
	c.Flags().StringVar(&config.Location, "backup", "", "read the continuous backup at this `location` in place: the s3://BUCKET/PREFIX or folder of --backup-to")
	c.Flags().StringVar(&config.KeyFile, "key-file", "", "decrypt --backup with the keys in this `file`, as given to --backup-key-file")
	c.Flags().StringVar(&config.Line, "line", "", "read the line of --backup with this `id`, as shown by 'millrace restore --list'")
	command.Folder(c, "backup")
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		switch err := checkBackupFlags(c); {
		case err != nil:
			return err
		case config.Location == "":
			return run(c, args)
		case open == nil:
			return errors.New("this program cannot read continuous backups")
		}
		b := &Backup{command: c, location: config.Location, wanted: wantedExtent(c), logs: map[int]wal.Source{}}
		config.Warn, config.Progress = func(format string, args ...any) { display.Warn(c, format, args...) }, b.newProgress
		source, err := open(config)
		if err != nil {
			return err
		}
		return b.during(source, func() error { return run(c, args) })
	}
}

// during runs a command with the backup.
func (b *Backup) during(source restoring.Source, run func() error) (err error) {
	c, ctx := b.command, b.command.Context()
	b.history, err = source.History(ctx, b.wanted.Until)
	if errors.Is(err, restoring.ErrNoBackup) && HasLog(b.location) {
		return fmt.Errorf("%s is a data folder or a backup of one moment; read it with --data", b.location)
	} else if err != nil {
		return err
	}
	defer b.history.Close()
	if line, chosen := b.history.Line(); chosen {
		_ = c.Flags().Set("line", line) // for suggested commands: each line has its own record numbers
	}
	if flagText(c, "publisher") != "" {
		if b.wanted.Last = 0; !b.wanted.Until.IsZero() {
			b.wanted.Until = b.wanted.Until.Add(publishersLag)
		}
	}
	c.SetContext(context.WithValue(ctx, backupKey{}, b))
	defer c.SetContext(ctx)
	if err = run(); err == command.ErrFaults || ctx.Err() != nil {
		return err
	}
	for _, reader := range b.readers {
		if reader.Err() != nil { // any other result, such as "not found", follows from it
			return reader.Err()
		}
	}
	if err == nil && c.Name() == "explain" && c.Flags().Changed("to") {
		display.Warn(c, "the backup was read only up to --to, so later events may be missing")
	}
	return err
}

func checkBackupFlags(c *cobra.Command) error {
	given := c.Flags().Changed
	if !given("backup") {
		for _, flag := range []string{"data", "url"} {
			if place := flagText(c, flag); strings.HasPrefix(place, "s3://") || given(flag) && place != "" && !HasLog(place) && HasLines(place) {
				return fmt.Errorf("--%s names a continuous backup; read it with --backup", flag)
			}
		}
		// With --queue, the keys may be for the cold part of a stream.
		if given("key-file") && (c.Flag("cold-from") == nil || !given("cold-from") && !given("queue")) || given("line") {
			return command.Usagef("--key-file and --line need --backup")
		}
		return nil
	}
	if flagText(c, "backup") == "" {
		return command.Usagef("--backup is empty; give s3://BUCKET/PREFIX or a folder")
	}
	others := []string{"data", "url"}
	if c.Name() == "replay" { // those two name its destination
		others = []string{"archive", "from-url", "from-queue"}
	}
	if i := slices.IndexFunc(others, given); i >= 0 {
		return command.Usagef("use only one of --backup and --%s", others[i])
	}
	return nil
}

// HasLines reports whether a folder has objects of a continuous backup.
func HasLines(folder string) bool {
	return slices.ContainsFunc([]string{"*/line/*", "*/children/*", "*/0/*/0*"}, func(pattern string) bool {
		found, _ := fs.Glob(os.DirFS(folder), pattern) // the patterns are valid
		return len(found) > 0
	})
}

// flagText returns a flag's value, or "" if the command has no such flag.
func flagText(c *cobra.Command, name string) string {
	if flag := c.Flag(name); flag != nil {
		return flag.Value.String()
	}
	return ""
}

// wantedExtent returns the range that a command's flags need. The command reports invalid ones.
func wantedExtent(c *cobra.Command) restoring.Extent {
	wanted := selectedExtent(c)
	q := logquery.Query{View: logquery.View(c.Name()), By: remote.FlagValues(c, "by")}
	q.Selector, q.AckedBy, q.RejectedBy = flagText(c, "selector"), remote.FlagValues(c, "acked-by"), remote.FlagValues(c, "rejected-by")
	if q.MayNeedOutcomes() {
		return restoring.Extent{First: wanted.First, Since: wanted.Since}
	}
	return wanted
}

// selectedExtent returns the range of the selected records.
func selectedExtent(c *cobra.Command) restoring.Extent {
	if flagText(c, "at") != "" || flagText(c, "held") == "true" {
		at, _ := ParsePosition(flagText(c, "at"), time.Now())
		if flagText(c, "progress-file") != "" { // a resumed replay goes back to the position of its first run
			return restoring.Extent{Last: at.LSN, Until: at.Time}
		}
		return restoring.Extent{Last: at.LSN, Until: at.Time, OnlyHeld: true}
	}
	var wanted restoring.Extent
	if from := cmp.Or(flagText(c, "from"), flagText(c, "since")); from != "" {
		wanted.First, wanted.Since, _ = selection.PlaceAt("--from", from, time.Now())
	}
	if last, err := strconv.ParseUint(flagText(c, "to"), 10, 63); err == nil {
		wanted.Last = segment.LSN(last)
	} else if to, err := timeflag.Parse(flagText(c, "to"), time.Now()); err == nil {
		wanted.Until = to.Last
	}
	return wanted
}

func (b *Backup) newProgress(step string, total int64, unit string) restoring.Progress {
	if b.barShown.Load() {
		return new(terminal.Progress)
	}
	return terminal.NewProgress(b.command.ErrOrStderr(), step, total, terminal.Unit(unit))
}

// String names the selected group's folder in the backup.
func (b *Backup) String() string { return b.folder(b.group) }

func (b *Backup) folder(group int) string {
	location := strings.TrimRight(b.location, "/")
	if absolute, err := filepath.Abs(location); err == nil && !strings.Contains(location, ":/") {
		location = absolute
	}
	line, _ := b.history.Line()
	return fmt.Sprintf("%s/%s/%d", location, line, group)
}

// groups is ReadGroups for a backup. It reads the directory only if the command names a virtual host.
func (b *Backup) groups() (g Groups) {
	for n := range b.history.Groups() {
		g.Present = append(g.Present, n)
	}
	if g.Several() && b.command.Flags().Changed("vhost") {
		if t := JobOf(b.command, nil, b.folder(0)).LastTopology(); t != nil {
			g.OfHost = groupsOfHosts(t.HostGroups(), t.HostShards())
		}
	}
	return g
}

// groupOf returns the group of a result of [Logs.Folder]. Any other folder stands for the selected group.
func (b *Backup) groupOf(folder string) int {
	if n, err := strconv.Atoi(filepath.Base(folder)); err == nil && folder == b.folder(n) {
		return n
	}
	return b.group
}

func (b *Backup) open(folder string) (_ *wal.Reader, err error) {
	group := b.groupOf(folder)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.logs[group] == nil {
		if b.logs[group], err = b.history.Log(b.command.Context(), group, b.wanted); err != nil {
			return nil, err
		}
	}
	reader, err := wal.OpenSource(b.logs[group], keptBackupBytes/int64(b.history.Groups()))
	if err == nil {
		b.readers = append(b.readers, reader)
	}
	return reader, err
}

// NewestInBackup returns a closed reader with the newest topology of the job's group, or nil if the job's own readers reach that far.
func (j *Job) NewestInBackup() (*Reader, error) {
	b := j.Backup
	if b == nil || b.wanted.Last == 0 && b.wanted.Until.IsZero() {
		return nil, nil
	}
	source, err := b.history.Log(j.Ctx, b.groupOf(j.Data), restoring.Extent{OnlyHeld: true})
	if err != nil {
		return nil, err
	}
	r := &Reader{job: j, progress: new(terminal.Progress)}
	if r.Log, err = wal.OpenSource(source, 0); err != nil {
		return nil, err
	}
	defer r.Close()
	r.GoToEnd()
	return r, cmp.Or(r.Interrupted(), r.Err())
}

// noteBar says whether a Reader's progress bar is on the screen. b may be nil.
func (b *Backup) noteBar(shown bool) {
	if b != nil {
		b.barShown.Store(shown)
	}
}
