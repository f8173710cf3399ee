package maintain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
	"github.com/millrace-mq/millrace/wal"
)

// RestoreCommand is 'millrace restore'.
func RestoreCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "restore SRC",
		Short: "restore a data folder from a backup",
		Long: `Restore the backup in SRC into the data folder, which must be new or empty. Every file is checked against its
checksum, and the log is verified as by 'millrace log verify'. The backup is not changed. Afterwards, start a broker
on the data folder.`,
		Example: `
  millrace restore /srv/backup/monday --data /var/lib/millrace
  millrace serve --data /var/lib/millrace`,
		GroupID: command.GroupHistory,
		Args:    command.Args("SRC"),
	}
	data, asJSON := logscan.DataFlag(c), logscan.JSONFlag(c)
	force := logscan.ForceFlag(c, "rename a non-empty data folder to DIR.before-TIME; nothing is deleted")
	c.RunE = func(c *cobra.Command, args []string) error {
		r := restore{from: args[0], data: *data, command: c}
		run := r.run
		if *force {
			run = r.replace
		}
		m, err := run(c.Context())
		if err != nil {
			return err
		}
		m.warnMissing(c)
		out := c.OutOrStdout()
		if *asJSON {
			err = display.JSON(out, m)
		} else {
			err = display.Printf(out, "%s: records %d to %d as of %s, %d bytes\n", *data, m.First, m.Last,
				m.Time.Format(render.TimeFormat), m.bytes())
			err = errors.Join(err, m.showGroups(out))
		}
		if err != nil {
			return err
		}
		err = r.verify(0)
		for _, n := range m.Groups {
			if n > 0 {
				err = cmp.Or(r.verify(n), err)
			}
		}
		return err
	}
	return c
}

// restore is one run of 'millrace restore'.
type restore struct {
	from, data string
	command    *cobra.Command
}

// unfinished is the suffix of folders that are still being restored, so that a broker ignores them.
const unfinished = ".unfinished"

// run copies the backup. The log is renamed before the index, so a broker that starts in between rebuilds the index.
func (r *restore) run(ctx context.Context) (m manifest, err error) {
	m, err = readManifest(r.from)
	if err != nil {
		return m, err
	}
	made, err := makeFolder(r.data)
	if err != nil {
		return m, err
	}
	defer func() {
		if err == nil {
			return
		}
		if made {
			err = errors.Join(err, os.RemoveAll(r.data))
			return
		}
		for _, name := range []string{"groups", "log", "index"} {
			err = errors.Join(err, os.RemoveAll(filepath.Join(r.data, name+unfinished)))
		}
	}()
	progress := terminal.NewProgress(r.command.ErrOrStderr(), "restore", m.bytes(), terminal.Bytes)
	defer progress.Close()
	folders := map[string]bool{}
	for _, f := range m.Files {
		top, rest, ok := strings.Cut(f.Name, "/")
		if !ok || top != "log" && top != "index" && (top != "groups" || len(m.Groups) == 0) {
			return m, fmt.Errorf("%s: %q does not belong in a data folder", filepath.Join(r.from, manifestName), f.Name)
		}
		path := filepath.Join(r.data, top+unfinished, filepath.FromSlash(rest))
		if dir := filepath.Dir(path); !folders[dir] {
			folders[dir] = true
			if err := os.MkdirAll(dir, 0o750); err != nil {
				return m, err
			}
		}
		if err := r.file(ctx, f, path, progress); err != nil {
			return m, err
		}
	}
	if len(m.Groups) > 0 {
		parent := logscan.GroupsDir(r.data) + unfinished
		if err := os.MkdirAll(parent, 0o750); err != nil {
			return m, err
		}
		folders[parent] = true
		for _, n := range m.Groups {
			if n > 0 {
				folders[filepath.Join(parent, strconv.Itoa(n))] = true
			}
		}
		for _, n := range m.Missing { // without a folder, the highest group would not be formed
			dir := filepath.Join(parent, strconv.Itoa(n))
			if err := errors.Join(os.Mkdir(dir, 0o750), os.WriteFile(filepath.Join(dir, groupdir.Afresh), nil, 0o640)); err != nil {
				return m, err
			}
			folders[dir] = true
		}
	}
	for dir := range folders {
		if err := syncFolder(dir); err != nil {
			return m, err
		}
	}
	if len(m.Groups) > 0 { // first, so that group 0 is never there without the others
		if err := errors.Join(os.Rename(logscan.GroupsDir(r.data)+unfinished, logscan.GroupsDir(r.data)), syncFolder(r.data)); err != nil {
			return m, err
		}
	}
	for _, name := range []string{"log", "index"} {
		err := os.Rename(filepath.Join(r.data, name+unfinished), filepath.Join(r.data, name))
		if err != nil && !(name == "index" && m.Mark == 0 && errors.Is(err, fs.ErrNotExist)) {
			return m, err
		}
	}
	return m, errors.Join(syncFolder(r.data), syncFolder(filepath.Dir(r.data)))
}

// replace renames the data folder, and renames it back if the restore fails.
func (r *restore) replace(ctx context.Context) (m manifest, err error) {
	if entries, err := os.ReadDir(r.data); err != nil || len(entries) == 0 {
		return r.run(ctx)
	}
	if _, err := readManifest(r.from); err != nil {
		return m, err
	}
	release, err := logscan.LockExclusive(r.data)
	if err != nil {
		return m, fmt.Errorf("%w; stop the broker before restoring", err)
	}
	release()
	aside := filepath.Clean(r.data) + ".before-" + time.Now().UTC().Format("20060102T150405.000")
	if err := os.Rename(r.data, aside); err != nil {
		return m, err
	}
	if m, err = r.run(ctx); err != nil {
		return m, errors.Join(err, os.Rename(aside, r.data))
	}
	display.Warn(r.command, "moved the old contents of %s to %s", r.data, aside)
	return m, nil
}

// makeFolder creates a folder, or checks that it is empty.
func makeFolder(dir string) (made bool, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return true, os.MkdirAll(dir, 0o750)
	}
	if err == nil && len(entries) > 0 {
		err = fmt.Errorf("%s is not empty: it contains %s; choose another --data, or use --force to rename the folder", dir, entries[0].Name())
	}
	return false, err
}

// file copies one file and checks it against the manifest.
func (r *restore) file(ctx context.Context, f backupFile, path string, progress *terminal.Progress) (err error) {
	to, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	from := filepath.Join(r.from, filepath.FromSlash(f.Name))
	crc, n, err := copyFile(ctx, to, from, progress)
	switch {
	case err != nil:
		return err
	case n != f.Bytes:
		return fmt.Errorf("%s has %d bytes, but had %d when the backup was made", from, n, f.Bytes)
	case fmt.Sprintf("%08x", crc) != f.CRC:
		return fmt.Errorf("%s is damaged: its checksum is %08x, but was %s when the backup was made", from, crc, f.CRC)
	}
	return to.Sync()
}

// verify reports the faults that the log already had at the time of the backup.
func (r *restore) verify(group int) error {
	report, err := wal.Verify(logscan.LogDir(groupdir.Path(r.data, group)))
	if err != nil {
		return err
	}
	for _, fault := range report.Faults {
		_ = display.Printf(r.command.OutOrStdout(), "%s\n", fault)
	}
	if len(report.Faults) > 0 {
		return command.ErrFaults
	}
	return nil
}
