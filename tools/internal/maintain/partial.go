package maintain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/internal/display"
)

// An omission is something that a one-off backup lacks, or may lack. A backup with one is partial.
type omission struct {
	what string
	// toBackUp and toRestore say how to get all messages instead.
	toBackUp, toRestore string
}

// omissions returns nothing for a whole backup.
func (m *manifest) omissions() (all []omission) {
	const fromMajority, another = "back up a running node of a cluster that has its majority", "restore another backup"
	switch {
	case len(m.Stale) > 0 && len(m.Groups) == 0:
		what := "the backup is from a cluster node that was stopped or had no leader, and may lack messages confirmed after " + display.Time(m.Time.Time)
		all = append(all, omission{what, fromMajority, another})
	case len(m.Stale) > 0:
		what := "the backup may lack recent confirmed messages of " + display.Groups(m.Stale) + ", for which no leader was available"
		all = append(all, omission{what, fromMajority, another})
	}
	if len(m.Missing) > 0 {
		what := "the backup lacks " + display.Groups(m.Missing) + "; the virtual hosts of a missing group start empty"
		all = append(all, omission{what, fromMajority, another})
	}
	if m.ColdBytes > 0 {
		what := "the backup lacks " + units.RoundSize(m.ColdBytes) + " of older stream messages, which only the target of the continuous backup has"
		all = append(all, omission{what, "rely on the continuous backup", "restore the continuous backup"})
	}
	return all
}

// partialError names some omissions and their remedies. It is nil if there are none.
func partialError(omissions []omission, remedy func(omission) string) error {
	if len(omissions) == 0 {
		return nil
	}
	var whats, remedies []string
	for _, o := range omissions {
		whats, remedies = append(whats, o.what), append(remedies, remedy(o))
	}
	return fmt.Errorf("%s; %s, or use --partial to accept that", strings.Join(whats, "; "), strings.Join(slices.Compact(remedies), " and "))
}

// checkWhole refuses to finish a partial backup without --partial.
func (b *backup) checkWhole(m *manifest) error {
	if b.partial {
		return nil
	}
	return partialError(m.omissions(), func(o omission) string { return o.toBackUp })
}

// checkWhole refuses a partial backup without --partial.
func (o *restoreOptions) checkWhole(m *manifest) error {
	if o.partial {
		return nil
	}
	return partialError(m.omissions(), func(o omission) string { return o.toRestore })
}

// warnMissing warns of what a backup lacks, or may lack.
func (m *manifest) warnMissing(c *cobra.Command) {
	withoutCold := *m
	withoutCold.ColdBytes = 0
	for _, o := range withoutCold.omissions() {
		display.Warn(c, "%s", o.what)
	}
	warnOfColdPart(c, m.ColdBytes)
}
