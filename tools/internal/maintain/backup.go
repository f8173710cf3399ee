package maintain

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/backupstream"
	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// BackupCommand is 'millrace backup'.
func BackupCommand(offline Offline) *cobra.Command {
	c := &cobra.Command{
		Use:   "backup DEST",
		Short: "back up a data folder; the broker can be running",
		Long: `Copy the data folder to DEST, which must be new or empty. --force replaces an earlier backup. The backup contains
every message that was confirmed before the command started. Use 'millrace restore' to restore it.
A restored single node drops transient messages, as at any restart.

A backup that is not whole fails with exit code 1, unless you pass --partial. That happens if a cluster node is stopped
or has no leader, if a raft group is missing, or if a stream has a cold part, which only the continuous backup has.

A running broker keeps serving clients while it sends the files, and this command writes them. Every file is a full
copy, even on the data folder's own disk, so damage to the data folder cannot reach the backup.

If DEST is -, the backup goes to standard output as a tar archive, and the summary to standard error. With --url,
an administrator can back up a remote broker, or a whole cluster through any node.

The backup is complete when ` + manifestName + " exists.",
		Example: `
  millrace backup /srv/backup/monday --data /var/lib/millrace
  millrace backup /mnt/other-disk/$(date +%F) --data /var/lib/millrace --json
  millrace backup - --url https://ann:secret@mq.example.com:15671 | zstd > monday.tar.zst`,
		GroupID: command.GroupHistory,
		Args:    command.Args("DEST"),
	}
	data, asJSON := logscan.DataFlag(c), logscan.JSONFlag(c)
	force := logscan.ForceFlag(c, "replace an earlier backup in DEST once the new one is finished")
	partial := c.Flags().Bool("partial", false, "accept a backup that may lack recent messages, a raft group, or the cold parts of streams")
	c.Flags().String("url", "", "URL of a remote broker, as in http://user:password@host:15672; without a data folder, MILLRACE_URL or the current context")
	c.RunE = func(c *cobra.Command, args []string) error {
		b := backup{data: *data, to: args[0], partial: *partial, offline: offline, command: c}
		run, out, name := b.writeFolder, c.OutOrStdout(), b.to
		switch {
		case b.to == "-" && terminal.Of(out).IsTerminal():
			return command.Usagef("standard output is a terminal; redirect it to a file or a pipe")
		case b.to == "-":
			run, out, name = b.writeTar, c.ErrOrStderr(), "standard output"
		case *force:
			run = b.replace
		}
		if err := b.connect(); err != nil {
			return err
		}
		m, err := run(c.Context())
		if err != nil {
			return err
		}
		m.warnMissing(c)
		if *asJSON {
			return display.JSON(out, m)
		}
		err = display.Printf(out, "%s: records %d to %d in %s, %d bytes\n", name, m.First, m.Last, units.Count(len(m.Files), "file"), m.bytes())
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

	source *remote.Broker  // nil if the broker is stopped
	socket *control.Client // nil unless the source is local
}

// describe returns the manifest of a backup. Without --partial, it fails unless the backup is whole.
func (b *backup) describe(done backupstream.Summary, files []backupFile) (m manifest, err error) {
	m = manifestOf(done.Backup, done.Data)
	m.Files = files
	if err := b.addGroups(&m, done); err != nil {
		return m, err
	}
	if !b.running() { // the index may be missing, or older than the log
		m.ColdBytes = max(m.ColdBytes, b.loggedColdBytes(m.Groups))
	}
	return m, b.checkWhole(&m)
}

// loggedColdBytes returns the size of the streams' cold parts, according to the logs of some groups, or else of group 0.
func (b *backup) loggedColdBytes(groups []int) (total int64) {
	if len(groups) == 0 {
		groups = []int{0}
	}
	for _, n := range groups {
		t := logscan.JobOf(b.command, nil, groupdir.Path(b.data, n)).LastTopology()
		if t == nil {
			continue
		}
		for q := range t.Queues() {
			if _, bytes := q.Cold.Size(); q.Exists() {
				total += bytes
			}
		}
	}
	return total
}

// addGroups notes which groups a backup has and lacks, if its source has several. Without --partial, it fails if any is missing.
func (b *backup) addGroups(m *manifest, done backupstream.Summary) (err error) {
	var source logscan.Groups
	if !b.isRemote() {
		source, err = logscan.ReadGroups(b.command, b.data)
	}
	if err != nil || done.Groups == 0 && !source.Several() {
		return err
	}
	for n := range groupdir.Max {
		if n == 0 || m.hasFolder(logscan.LogDir(groupdir.Path("", n))) {
			m.Groups = append(m.Groups, n)
		}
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
	return nil
}

// checkDirectory checks that the copy of group 0 knows the virtual hosts of the other groups in a folder.
func (b *backup) checkDirectory(m *manifest, dir string) error {
	for _, n := range m.Groups {
		if n == 0 {
			continue
		}
		if t := logscan.JobOf(b.command, nil, groupdir.Path(dir, n)).LastTopology(); t != nil && uint64(t.Directory()) > m.Last {
			if err := b.outdated(fmt.Sprint("that of group ", n)); err != nil {
				return err
			}
		}
	}
	return b.command.Context().Err()
}

// outdated refuses an old copy of group 0, or warns of it with --partial.
func (b *backup) outdated(newer string) error {
	why := fmt.Sprintf("the copy of group 0 is older than %s, so a restore may delete new virtual hosts", newer)
	if !b.partial {
		return fmt.Errorf("%s; back up a running node, or use --partial to accept that", why)
	}
	display.Warn(b.command, "%s", why)
	return nil
}

// warnOfColdPart says what a restored broker needs for the messages that a backup or a restore does not copy.
func warnOfColdPart(c *cobra.Command, bytes int64) {
	if bytes == 0 {
		return
	}
	display.Warn(c, "%s of older stream messages are not copied; they stay in the target of the continuous backup", units.RoundSize(bytes))
	display.Warn(c, "to read them, a restored broker needs that target in --backup-to, or for a rehearsal in --cold-from, and --backup-key-file if it is encrypted")
	display.Warn(c, "until that broker has uploaded a base backup there, they last only while another line needs them")
}

func (m *manifest) showGroups(out io.Writer) error {
	if len(m.Groups) == 0 {
		return nil
	}
	return display.Printf(out, "it has %s; the record numbers are those of group 0\n", display.Groups(m.Groups))
}
