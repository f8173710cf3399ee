package maintain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// BackupCommand is 'millrace backup'.
func BackupCommand(offline Offline) *cobra.Command {
	c := &cobra.Command{
		Use:   "backup DEST",
		Short: "back up a data folder; the broker can be running",
		Long: `Copy the data folder to DEST, which must be new or empty. --force replaces an earlier backup. The backup contains
every message that was confirmed before the command started. Use 'millrace restore' to restore it.

A running broker makes the copy itself and keeps serving clients. If DEST is on the same file system, finished log
files are hard-linked and take no extra space until the broker deletes them.

The backup is complete when ` + manifestName + " exists.",
		Example: `
  millrace backup /srv/backup/monday --data /var/lib/millrace
  millrace backup /mnt/other-disk/$(date +%F) --data /var/lib/millrace --json`,
		GroupID: command.GroupHistory,
		Args:    command.Args("DEST"),
	}
	data, asJSON := logscan.DataFlag(c), logscan.JSONFlag(c)
	force := logscan.ForceFlag(c, "replace an earlier backup in DEST once the new one is finished")
	partial := c.Flags().Bool("partial", false, "make the backup even if some raft groups are missing")
	c.RunE = func(c *cobra.Command, args []string) error {
		b := backup{data: *data, to: args[0], partial: *partial, offline: offline, command: c}
		run := b.run
		if *force {
			run = b.replace
		}
		m, err := run(c.Context())
		if err != nil {
			return err
		}
		m.warnMissing(c)
		out := c.OutOrStdout()
		if *asJSON {
			return display.JSON(out, m)
		}
		err = display.Printf(out, "%s: records %d to %d in %d files, %d bytes\n", args[0], m.First, m.Last, len(m.Files), m.bytes())
		return errors.Join(err, m.showGroups(out))
	}
	return c
}

// backup is one run of 'millrace backup'.
type backup struct {
	data, to string
	partial  bool
	offline  Offline
	command  *cobra.Command
}

func (b *backup) run(ctx context.Context) (m manifest, err error) {
	if _, err := os.Stat(b.data); err != nil {
		return m, err
	}
	to, err := filepath.Abs(b.to)
	if err != nil {
		return m, err
	}
	if real, err := filepath.EvalSymlinks(to); err == nil {
		to = real // so that the broker can check whether it is inside the data folder
	}
	entries, err := os.ReadDir(to)
	existed := err == nil
	switch {
	case len(entries) > 0:
		return m, fmt.Errorf("%s is not empty: it contains %s%s", b.to, entries[0].Name(), b.hint(to))
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return m, err
	}
	copied := false
	defer func() {
		// A broker removes its own incomplete copy, unless it was killed.
		if err != nil && !errors.Is(err, control.ErrRefused) && (copied || ctx.Err() == nil) {
			err = errors.Join(err, removeBackup(to, existed))
		}
	}()
	done, err := b.copy(ctx, to)
	if err != nil {
		return m, err
	}
	copied = true
	data, err := filepath.Abs(b.data)
	if err != nil {
		return m, err
	}
	m = manifestOf(done, data)
	if err := b.noteGroups(ctx, &m, done, to); err != nil {
		return m, err
	}
	total, err := sizeOf(to)
	if err != nil {
		return m, err
	}
	progress := terminal.NewProgress(b.command.ErrOrStderr(), "checksums", total, terminal.Bytes)
	defer progress.Close()
	if err := m.sum(ctx, to, progress); err != nil {
		return m, err
	}
	return m, m.write(to)
}

// hint suggests what to do about a folder that is not empty.
func (b *backup) hint(to string) string {
	if _, err := readManifest(to); err != nil {
		return ""
	}
	return "; use --force to replace that backup"
}

// replace makes the new backup beside the old one, and renames it when it is complete. It replaces nothing but a backup.
func (b *backup) replace(ctx context.Context) (m manifest, err error) {
	if _, err := readManifest(b.to); err != nil { // run refuses a folder that is not empty
		return b.run(ctx)
	}
	to, err := filepath.EvalSymlinks(b.to)
	if err != nil {
		return m, err
	}
	beside := fmt.Sprintf("%s.%08x.", to, rand.Uint32())
	fresh := *b
	fresh.to = beside + "new"
	if m, err = fresh.run(ctx); err != nil {
		return m, err
	}
	if err := os.Rename(to, beside+"old"); err != nil {
		return m, errors.Join(err, os.RemoveAll(fresh.to))
	}
	return m, errors.Join(os.Rename(fresh.to, to), os.RemoveAll(beside+"old"))
}

// copy asks the running broker for the copy, or copies the folder itself if there is none.
func (b *backup) copy(ctx context.Context, to string) (control.Backup, error) {
	client, err := control.Dial(b.data)
	if err == nil {
		return client.Backup(ctx, to)
	}
	if !errors.Is(err, control.ErrNoBroker) {
		return control.Backup{}, err
	}
	return b.offline.Backup(ctx, b.data, to, warningLogger(b.command))
}

// removeBackup removes an incomplete backup.
func removeBackup(to string, existed bool) error {
	if !existed {
		return os.RemoveAll(to)
	}
	var errs []error
	for _, name := range []string{"log", "index", logscan.GroupsDir(""), manifestName + ".tmp", manifestName} {
		errs = append(errs, os.RemoveAll(filepath.Join(to, name)))
	}
	return errors.Join(errs...)
}

// sizeOf is how many bytes the files below a folder have.
func sizeOf(dir string) (n int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if err == nil {
			n += info.Size()
		}
		return err
	})
	return n, err
}

// noteGroups lists the groups of the copy in its manifest. Without --partial, it fails unless a restore would bring all of them back.
func (b *backup) noteGroups(ctx context.Context, m *manifest, done control.Backup, to string) error {
	source, err := logscan.ReadGroups(b.command, b.data)
	if err != nil || done.Groups == 0 && !source.Several() {
		return err
	}
	if m.Groups, err = groupdir.List(to); err != nil {
		return err
	}
	m.Format = manifestFormat
	count := done.Groups
	for _, n := range source.Missing {
		count = max(count, n+1)
	}
	for n := range count {
		if !slices.Contains(m.Groups, n) {
			m.Missing = append(m.Missing, n)
		}
	}
	if len(m.Missing) > 0 && !b.partial {
		return fmt.Errorf("the backup would lack %s (%s); use --partial to accept that", display.Groups(m.Missing),
			cmp.Or(done.Problems, "not in this folder; a running node fetches them from the others"))
	}
	if done.Leaderless != "" {
		display.Warn(b.command, "these groups were not copied from a leader, and may lack recent confirmed messages: %s", done.Leaderless)
	}
	for _, n := range m.Groups[1:] {
		if t := logscan.LastTopology(b.command, groupdir.Path(to, n)); t != nil && uint64(t.Directory()) > m.Last {
			why := fmt.Sprintf("the copy of group 0 is older than that of group %d, so a restore may delete new virtual hosts", n)
			if !b.partial {
				return fmt.Errorf("%s; back up a running node, or use --partial to accept that", why)
			}
			display.Warn(b.command, "%s", why)
		}
	}
	return ctx.Err()
}

func (m *manifest) warnMissing(c *cobra.Command) {
	if len(m.Missing) > 0 {
		display.Warn(c, "the backup lacks %s; the virtual hosts of a missing group start empty", display.Groups(m.Missing))
	}
}

func (m *manifest) showGroups(out io.Writer) error {
	if len(m.Groups) == 0 {
		return nil
	}
	return display.Printf(out, "it has %s; the record numbers are those of group 0\n", display.Groups(m.Groups))
}
