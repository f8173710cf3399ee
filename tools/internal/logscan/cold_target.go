package logscan

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/restoring"
)

// Opener opens a continuous backup.
type Opener = func(restoring.Config) (restoring.Source, error)

type openerKey struct{}

// AllowCold lets a command's readers reach the cold parts of streams: see [Reader.IncludeCold]. open may be nil.
func AllowCold(c *cobra.Command, open Opener) {
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		ctx := c.Context()
		c.SetContext(context.WithValue(ctx, openerKey{}, open))
		defer c.SetContext(ctx)
		return run(c, args)
	}
}

// AcceptCold is AllowCold with the flag --cold-from, for a command that [AcceptBackup] has given --key-file.
func AcceptCold(c *cobra.Command, open Opener) {
	c.Flags().String("cold-from", "", "read the cold parts of streams from this `target` (default: the broker's own)")
	command.Folder(c, "cold-from")
	c.Flag("key-file").Usage = "decrypt --backup and the cold parts of streams with the keys in this `file`, as given to --backup-key-file"
	AllowCold(c, open)
	run, remote := c.RunE, "url"
	if c.Name() == "replay" { // --url names its destination
		remote = "from-url"
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		if given := c.Flags().Changed; given("cold-from") && given(remote) {
			return command.Usagef("use only one of --cold-from and --%s; a broker reads its own target", remote)
		}
		return run(c, args)
	}
}

// errNoTarget says that neither the flags nor the data folder name a target.
var errNoTarget = errors.New("no target is known for the cold parts of streams; give it with --cold-from")

// openCold returns where the cold parts of the reader's streams are, or nil if the command does not read them. It sends no request.
func (r *Reader) openCold() (_ cold.Store, err error) {
	c := r.command
	open, _ := c.Context().Value(openerKey{}).(Opener)
	if open == nil {
		return nil, nil
	}
	var target groupdir.ColdTarget
	if r.backup != nil {
		target.Locations = []string{r.backup.location}
	} else {
		data, _ := groupdir.Split(r.data)
		target, err = groupdir.ReadColdTarget(data)
	}
	switch given := flagText(c, "cold-from"); {
	case given != "" && r.backup != nil:
		target.Locations = append(target.Locations, given)
	case given != "":
		target.Locations = []string{given}
	case err != nil:
		return nil, err
	case len(target.Locations) == 0:
		return nil, errNoTarget
	}
	source, err := open(restoring.Config{
		Location: target.Locations[0], KeyFile: cmp.Or(flagText(c, "key-file"), target.KeyFile),
		Warn: func(format string, args ...any) {
			if !r.Restricted() {
				display.Warn(c, "warning: "+format, args...)
			}
		},
	})
	if err != nil {
		return nil, err
	}
	return source.Fragments(target.Locations[1:]...)
}
