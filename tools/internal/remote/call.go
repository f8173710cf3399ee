package remote

import (
	"encoding/json"
	"io"
	"maps"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/tools/selection/timeflag"
)

// Call is a command for a broker to run.
type Call struct {
	Command string
	Flags   url.Values
	Now     time.Time // from which relative times count

	after    uint64 // see api.LogCaller
	decoding *bodies.Options
}

// NewCall returns a call of a command, with those flags of c that it accepts.
func NewCall(c *cobra.Command, name string, args []string) Call {
	call := Call{Command: name, Flags: url.Values{"argument": args}, Now: time.Now(), decoding: bodies.OptionsOf(c.Flags())}
	for _, flag := range api.LogCommands[name] {
		call.Flags[flag] = FlagValues(c, flag)
	}
	return call
}

// FlagValues returns the values of a flag, if it was given.
func FlagValues(c *cobra.Command, name string) []string {
	if !c.Flags().Changed(name) {
		return nil
	}
	if list, ok := c.Flag(name).Value.(pflag.SliceValue); ok {
		return list.GetSlice()
	}
	return []string{c.Flag(name).Value.String()}
}

// Parameters returns the call's flags. Times become absolute, because the broker may be in another time zone.
func (call Call) Parameters() (url.Values, error) {
	query := maps.Clone(call.Flags)
	for _, flag := range []string{"since", "from", "at"} {
		if text := query.Get(flag); text != "" {
			lsn, when, err := selection.PlaceAt("--"+flag, text, call.Now)
			if err != nil {
				return nil, command.Usage(err)
			}
			if lsn == 0 {
				query.Set(flag, when.Format(time.RFC3339Nano))
			}
		}
	}
	if to, err := timeflag.Parse(query.Get("to"), call.Now); err == nil { // otherwise it is a record number, or the command refuses it
		query.Set("to", to.Last.Format(time.RFC3339Nano))
	}
	as, schemas, err := call.decoding.Remote()
	if err != nil {
		return nil, command.Usage(err)
	}
	if as != "" {
		query.Set(api.DecodeAsFlag, as)
		query.Set(api.SchemaDataFlag, schemas)
	}
	return query, nil
}

func (call Call) query(group int, caller api.LogCaller) (url.Values, error) {
	query, err := call.Parameters()
	if err != nil {
		return nil, err
	}
	described, err := json.Marshal(caller)
	query.Set("caller", string(described))
	query.Set("group", strconv.Itoa(group))
	return query, err
}

// Run makes a call in one group, and prints its output as that of c.
func (b *Broker) Run(c *cobra.Command, group int, call Call) error {
	s, err := b.Open(c, group, call)
	if err != nil {
		return err
	}
	defer s.Close()
	if _, err := io.Copy(c.OutOrStdout(), s); err != nil {
		return display.IgnoreClosedPipe(err)
	}
	return s.Err()
}
