package logscan

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/restoring"
)

// Opener opens a continuous backup.
type Opener = func(restoring.Config) (restoring.Source, error)

type openerKey struct{}

// AcceptCold lets a command's readers reach the cold parts of streams, and gives it --cold-from. [AcceptBackup] must have given it
// --key-file. open may be nil.
func AcceptCold(c *cobra.Command, open Opener) {
	c.Flags().String("cold-from", "", "read the cold parts of streams from this `target` (default: the broker's own)")
	command.Folder(c, "cold-from")
	c.Flag("key-file").Usage = "decrypt --backup and the cold parts of streams with the keys in this `file`, as given to --backup-key-file"
	run, remote := c.RunE, "url"
	if c.Name() == "replay" { // --url names its destination
		remote = "from-url"
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		if given := c.Flags().Changed; given("cold-from") && given(remote) {
			return command.Usagef("use only one of --cold-from and --%s; a broker reads its own target", remote)
		}
		ctx := c.Context()
		c.SetContext(context.WithValue(ctx, openerKey{}, open))
		defer c.SetContext(ctx)
		return run(c, args)
	}
}

// errNoTarget says that neither the flags nor the data folder name a target.
var errNoTarget = errors.New("no target is known for the cold parts of streams; give it with --cold-from")

// openCold returns where the cold parts of the reader's streams are, or nil if the job does not read them. It sends no request.
func (r *Reader) openCold() (_ cold.Store, err error) {
	open := r.job.OpenCold
	if open == nil {
		return nil, nil
	}
	var target groupdir.ColdTarget
	if r.job.Backup != nil {
		target.Locations = []string{r.job.Backup.location}
	} else {
		data, _ := groupdir.Split(r.job.Data)
		target, err = groupdir.ReadColdTarget(data)
	}
	switch given := r.job.ColdFrom; {
	case given != "" && r.job.Backup != nil:
		target.Locations = append(target.Locations, given)
	case given != "":
		target.Locations = []string{given}
	case err != nil:
		return nil, err
	case len(target.Locations) == 0:
		return nil, errNoTarget
	}
	source, err := open(restoring.Config{
		Location: target.Locations[0], KeyFile: cmp.Or(r.job.KeyFile, target.KeyFile),
		Warn: func(format string, args ...any) {
			if !r.Restricted() {
				r.job.Warn(logquery.Advice, "warning: "+format, args...)
			}
		},
	})
	if err != nil {
		return nil, err
	}
	return source.Fragments(target.Locations[1:]...)
}
