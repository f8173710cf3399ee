package maintain

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/control"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
)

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
