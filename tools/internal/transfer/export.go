package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
	"github.com/millrace-mq/millrace/tools/wholefile"
)

// product identifies this program in archives and to brokers.
const product = "millrace"

// ExportCommand is 'millrace log export'.
func ExportCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "export",
		Short: "export messages to an archive file",
		Long: `Export messages to an archive file: all messages in the log, those that match the filters, or with --held the
contents of queues. Properties, headers and bodies are copied byte for byte. 'millrace log import' and
'millrace replay' publish an archive; docs/spec/archive.md describes the format.

Without --held, the archive contains every matching message that is still in the log, including acked ones. Without
--vhost, all virtual hosts are exported. The broker can be running.

Without --since or --from, the selection begins with the history, and the command says when that is. If a given start
is before the history, the archive has what is left, and the exit code is 1.`,
		Example: `
  millrace log export --since 1h --exchange orders -o orders.archive --url http://ann:secret@broker:15672
  millrace log export --queue shipping --held -o shipping.archive --force
  millrace log export --queue shipping --at 2026-01-02T15:04:05Z -o - | ssh host millrace log import - --declare`,
	}
	data, q := logscan.SourceFlags(c), logscan.QueryFlags(c, logquery.Export)
	out := c.Flags().StringP("output", "o", "", "write the archive to this `file`; - is standard output")
	force := logscan.ForceFlag(c, "overwrite an existing file")
	asJSON := logscan.JSONFlag(c)
	return logscan.InGroups(c, q, func(c *cobra.Command, remote *logscan.Logs) error {
		s := newLogSource(logscan.JobOf(c, q, *data))
		if s.progressLabel = "export"; *out == "" {
			return command.Usagef("-o is missing; use -o FILE, or -o - for standard output")
		}
		if err := s.check(); err != nil {
			return err
		}
		var from exportable = s
		if remote != nil {
			from = &remoteSource{flags: s, logs: remote}
		}
		head := s.head(c.Root().Version, from.String(), selectionText(c.Flags(), "held", "at"))
		if err := export(c, from, head, *out, *force, *asJSON); err != nil {
			return err
		}
		return failForGap(c, from)
	})
}

// exportable is a log: that of a data folder, or a remote one.
type exportable interface {
	source
	// heldQueues returns the queues whose contents are selected. It precedes each.
	heldQueues() ([]archive.Declaration, error)
}

// head describes an archive of the selected messages.
func (s *logSource) head(version, source, selection string) archive.Head {
	head := archive.Head{Writer: product + " " + version, Source: source, Selection: selection, Created: s.now}
	if s.held {
		head.Content, head.Queues, head.At = archive.Held, s.selected.Queues, s.position.Time
	}
	return head
}

// export writes an archive and prints its totals.
func export(c *cobra.Command, s exportable, head archive.Head, path string, force, asJSON bool) error {
	if path == "-" {
		if terminal.Of(c.OutOrStdout()).IsTerminal() {
			return command.Usagef("an archive cannot be written to a terminal: use a file or a pipe")
		}
		totals, err := writeArchive(c.Context(), c.OutOrStdout(), head, s)
		return errors.Join(err, s.finish(), printExported(err, c.ErrOrStderr(), "standard output", totals, s, asJSON))
	}
	out := c.OutOrStdout()
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() { // the path may be standard output
		out = c.ErrOrStderr()
	}
	var totals archive.Totals
	write := wholefile.Create
	if force {
		write = wholefile.Write
	}
	err := write(path, func(out io.Writer) (err error) {
		totals, err = writeArchive(c.Context(), out, head, s)
		return err
	})
	if errors.Is(err, fs.ErrExist) {
		err = fmt.Errorf("%s already exists; use --force to overwrite it", path)
	}
	return errors.Join(err, s.finish(), printExported(err, out, path, totals, s, asJSON))
}

func writeArchive(ctx context.Context, out io.Writer, head archive.Head, s exportable) (_ archive.Totals, err error) {
	if head.Content == archive.Held {
		if head.Declared, err = s.heldQueues(); err != nil {
			return archive.Totals{}, err
		}
	}
	w, err := archive.NewWriter(out, head)
	if err != nil {
		return archive.Totals{}, err
	}
	if err := s.each(ctx, w.Write); err != nil {
		return w.Totals(), err
	}
	return w.Totals(), w.Close()
}

// printExported prints an archive's totals, unless the export has failed.
func printExported(failed error, out io.Writer, path string, t archive.Totals, s source, asJSON bool) error {
	if failed != nil {
		return nil
	}
	if asJSON {
		line := newArchiveTotals(path, t)
		line.Gap, line.Undecoded = gapOf(s), undecodedOf(s)
		return display.JSON(out, line)
	}
	return display.Printf(out, "%s: %s\n", path, totalsText(t))
}

// archiveTotals is the summary of an archive that --json prints.
type archiveTotals struct {
	Kind      string       `json:"kind"` // archive
	Archive   string       `json:"archive,omitempty"`
	Messages  uint64       `json:"messages"`
	BodyBytes uint64       `json:"body_bytes"`
	First     uint64       `json:"first"`
	Last      uint64       `json:"last"`
	From      *render.Time `json:"from,omitempty"`
	To        *render.Time `json:"to,omitempty"`

	Gap       *api.HistoryGap `json:"history_gap,omitempty"`
	Undecoded api.Undecoded   `json:"undecoded,omitzero"`
}

func newArchiveTotals(path string, t archive.Totals) archiveTotals {
	s := archiveTotals{Kind: "archive", Archive: path, Messages: t.Messages, BodyBytes: t.BodyBytes, First: uint64(t.First), Last: uint64(t.Last)}
	if !t.From.IsZero() {
		s.From, s.To = &render.Time{Time: t.From}, &render.Time{Time: t.To}
	}
	return s
}

// totalsText describes the number, records and times of messages.
func totalsText(t archive.Totals) string {
	text := fmt.Sprintf("%s, %s",
		units.Count(t.Messages, "message"), units.Count(t.BodyBytes, "payload byte"))
	if t.First != 0 {
		text += fmt.Sprintf(", records %d to %d", t.First, t.Last)
	}
	if !t.From.IsZero() {
		text += fmt.Sprintf(", %s to %s", display.Time(t.From), display.Time(t.To))
	}
	return text
}
