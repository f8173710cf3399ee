package maintain

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// nextStartNote follows every restore.
const nextStartNote = "TTLs have run on, so overdue messages expire at the start; bridges stay paused until you resume them"

// RestoreCommand is 'millrace restore'.
func RestoreCommand(offline Offline) *cobra.Command {
	c := &cobra.Command{
		Use:   "restore SRC",
		Short: "restore a data folder from a backup",
		Long: `Restore the backup in SRC into the data folder, which must be new or empty. Every file is checked against its
checksum, and the log is verified as by 'millrace log verify'. The backup is not changed. Afterwards, start a broker
on the data folder.

SRC is a folder, an archive, or - to read an archive from standard input. An archive is the tar from 'millrace backup -',
or a tar or zip of a backup's folder. A tar may be compressed with gzip, zstd, bzip2 or xz. A backup that is not whole
is refused, and fails --verify, unless you pass --partial: see 'millrace backup --help'.

SRC may also be the s3://BUCKET/PREFIX or folder of 'millrace serve --backup-to'. Such a continuous backup is restored
to its newest record, or to the time in --until. The endpoint and keys of S3 come from the AWS_* variables. A line is
one unbroken history; a restored broker begins a new one.

With --if-needed, the command can run before every start of a container. It succeeds and does nothing if the data
folder has data, or if 'millrace target init' has prepared SRC and it has no backup yet. It fails if the backup is
missing, unreachable or damaged.`,
		Example: `
  millrace restore /srv/backup/monday --data /var/lib/millrace
  millrace restore - --data /var/lib/millrace --force <monday.tar
  millrace restore s3://backups/prod --list
  millrace restore s3://backups/prod --until '2026-01-02 15:04:05' --data /var/lib/millrace
  millrace restore s3://backups/prod --if-needed --data /var/lib/millrace
  millrace serve --data /var/lib/millrace`,
		GroupID: command.GroupHistory,
		Args:    command.Args("SRC"),
	}
	data, asJSON := logscan.DataFlag(c), logscan.JSONFlag(c)
	force := logscan.ForceFlag(c, "move the old contents to DIR.before-TIME, or else DIR/before-TIME; nothing is deleted")
	options := restoreFlags(c, offline, asJSON)
	c.RunE = func(c *cobra.Command, args []string) error {
		if in, ok := c.InOrStdin().(*os.File); ok && args[0] == "-" && terminal.Of(in).IsTerminal() {
			return command.Usagef("standard input is a terminal; redirect it from a backup")
		}
		to := destination{data: *data, force: *force, mounts: mountPoints(*data), command: c}
		if handled, err := options.run(args[0], to); handled {
			return err
		}
		m, err := options.oneOff(args[0], to)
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
		display.Warn(c, nextStartNote)
		if err != nil || options.ifNeeded { // then the log was verified before it was installed
			return err
		}
		faults, err := verifyLogs(c, *data, m.Groups) // the log had these at the time of the backup
		for _, fault := range faults {
			_ = display.Printf(out, "%s\n", fault) // as text even with --json, like earlier releases
			err = cmp.Or(err, command.ErrFaults)
		}
		return err
	}
	return c
}

func (o *restoreOptions) oneOff(from string, to destination) (m manifest, err error) {
	c, archive := o.command, isArchive(from)
	if !archive {
		m, err = readManifest(from)
		if err := cmp.Or(err, o.checkWhole(&m)); err != nil {
			return m, err
		}
	}
	err = to.fill(func(staging string) (err error) {
		if archive {
			m, err = readArchive(c, from, staging)
			err = cmp.Or(err, o.checkWhole(&m))
		} else {
			progress := terminal.NewProgress(c.ErrOrStderr(), "restore", m.bytes(), terminal.Bytes)
			err = unpacker{from, staging, progress}.folder(c.Context(), m)
			progress.Close()
		}
		if err != nil {
			return err
		}
		return o.verifyStaged(staging, m.Groups)
	})
	return m, err
}

// readArchive checks an archive, and extracts it unless to is "".
func readArchive(c *cobra.Command, from, to string) (manifest, error) {
	ctx, name, in := c.Context(), "standard input", c.InOrStdin()
	if from != "-" {
		file, err := os.Open(from)
		if err != nil {
			return manifest{}, err
		}
		defer file.Close()
		name, in = from, file
	}
	progress := terminal.NewProgress(c.ErrOrStderr(), "archive", -1, terminal.Bytes)
	defer progress.Close()
	u := unpacker{name, to, progress}
	if file, ok := in.(*os.File); ok && isZip(file) {
		info, err := file.Stat()
		if err != nil {
			return manifest{}, err
		}
		return u.archive(ctx, zipFiles(file, info.Size()))
	}
	// Ctrl-C can end a read of this pipe, but not one of standard input.
	archive, feed := io.Pipe()
	defer archive.Close()
	defer context.AfterFunc(ctx, func() { feed.CloseWithError(ctx.Err()) })()
	go func() {
		_, err := io.Copy(feed, in)
		feed.CloseWithError(err)
	}()
	return u.archive(ctx, tarFiles(archive))
}
