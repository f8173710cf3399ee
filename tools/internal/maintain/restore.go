package maintain

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"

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
func RestoreCommand(offline Offline) *cobra.Command {
	c := &cobra.Command{
		Use:   "restore SRC",
		Short: "restore a data folder from a backup",
		Long: `Restore the backup in SRC into the data folder, which must be new or empty. Every file is checked against its
checksum, and the log is verified as by 'millrace log verify'. The backup is not changed. Afterwards, start a broker
on the data folder.

SRC is a folder, a tar archive from 'millrace backup -', or - to read that archive from standard input.

SRC may also be the s3://BUCKET/PREFIX or folder of 'millrace serve --backup-to'. Such a continuous backup is restored
to its newest record, or to the time in --until. The endpoint and keys of S3 come from the AWS_* variables. A line is
one unbroken history; a restored broker begins a new one.`,
		Example: `
  millrace restore /srv/backup/monday --data /var/lib/millrace
  millrace restore - --data /var/lib/millrace --force <monday.tar
  millrace restore s3://backups/prod --list
  millrace restore s3://backups/prod --until '2026-01-02 15:04:05' --data /var/lib/millrace
  millrace serve --data /var/lib/millrace`,
		GroupID: command.GroupHistory,
		Args:    command.Args("SRC"),
	}
	data, asJSON := logscan.DataFlag(c), logscan.JSONFlag(c)
	force := logscan.ForceFlag(c, "move the old contents to DIR.before-TIME, or else DIR/before-TIME; nothing is deleted")
	options := restoreFlags(c, offline, asJSON)
	c.RunE = func(c *cobra.Command, args []string) error {
		r := restore{from: args[0], destination: destination{data: *data, force: *force, command: c}}
		if handled, err := options.run(r.from, r.destination); handled {
			return err
		}
		m, err := r.run(c.Context())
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
	from string
	destination
}

func (r *restore) run(ctx context.Context) (m manifest, err error) {
	if r.from == "-" {
		in := r.command.InOrStdin()
		if file, ok := in.(*os.File); ok && terminal.Of(file).IsTerminal() {
			return m, command.Usage(errors.New("standard input is a terminal; redirect it from a backup"))
		}
		return r.fromArchive(ctx, "standard input", in)
	}
	if info, err := os.Stat(r.from); err == nil && !info.IsDir() {
		file, err := os.Open(r.from)
		if err != nil {
			return m, err
		}
		defer file.Close()
		return r.fromArchive(ctx, r.from, file)
	}
	if m, err = readManifest(r.from); err != nil {
		return m, err
	}
	return m, r.fill(func(staging string) error {
		progress := terminal.NewProgress(r.command.ErrOrStderr(), "restore", m.bytes(), terminal.Bytes)
		defer progress.Close()
		return unpacker{r.from, staging, progress}.folder(ctx, m)
	})
}

func (r *restore) fromArchive(ctx context.Context, name string, in io.Reader) (m manifest, err error) {
	err = r.fill(func(staging string) (err error) {
		// Ctrl-C can end a read of this pipe, but not one of standard input.
		archive, feed := io.Pipe()
		defer archive.Close()
		defer context.AfterFunc(ctx, func() { feed.CloseWithError(ctx.Err()) })()
		go func() {
			_, err := io.Copy(feed, in)
			feed.CloseWithError(err)
		}()
		progress := terminal.NewProgress(r.command.ErrOrStderr(), "restore", -1, terminal.Bytes)
		defer progress.Close()
		m, err = unpacker{name, staging, progress}.archive(ctx, archive)
		return err
	})
	return m, err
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
