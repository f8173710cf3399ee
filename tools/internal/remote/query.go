package remote

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/tools/selection/timeflag"
)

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

// Portable rewrites the parameters of a query for a broker, which may be in another time zone and has none of the caller's files.
// Relative times count from now.
func Portable(parameters url.Values, decoding *bodies.Options, now time.Time) error {
	for _, name := range []string{"since", "from", "at"} {
		if text := parameters.Get(name); text != "" {
			lsn, when, err := selection.PlaceAt("--"+name, text, now)
			if err != nil {
				return command.Usage(err)
			}
			if lsn == 0 {
				parameters.Set(name, when.Format(time.RFC3339Nano))
			}
		}
	}
	if to, err := timeflag.Parse(parameters.Get("to"), now); err == nil { // otherwise it is a record number, or the reader refuses it
		parameters.Set("to", to.Last.Format(time.RFC3339Nano))
	}
	as, schemas, err := decoding.Remote()
	if as != "" {
		parameters.Set(api.DecodeAsFlag, as)
		parameters.Set(api.SchemaDataFlag, schemas)
	}
	return command.Usage(err)
}

// Runner returns a runner that asks the leader of each query's group. Relative times count from now.
func (b *Broker) Runner(now time.Time) logquery.Runner {
	return func(ctx context.Context, q *logquery.Query, emit logquery.Emit) error {
		parameters := q.Values()
		if err := Portable(parameters, q.Decoding, now); err != nil {
			return err
		}
		parameters.Set("group", strconv.Itoa(q.Group.Value))
		parameters.Set("caller-url", b.String())
		request, hangUp := context.WithCancel(ctx)
		defer hangUp()
		body, err := b.Stream(request, http.MethodGet, fmt.Sprintf("%s/%s?%s", api.LogCommandsPath, q.View, parameters.Encode()), nil)
		if err != nil {
			return b.unserved(err)
		}
		defer body.Close()
		for frames := json.NewDecoder(body); err == nil; {
			var f logquery.Frame
			silence := time.AfterFunc(maxSilence, hangUp)
			err = frames.Decode(&f)
			silence.Stop()
			switch {
			case err != nil:
				return cmp.Or(ctx.Err(), ErrCutOff)
			case f.End == logquery.Faults:
				return command.ErrFaults
			case f.End == logquery.Usage:
				return command.Usage(f.Err())
			case f.End != "":
				return f.Err()
			}
			err = emit(f)
		}
		return err
	}
}

// ErrCutOff ends an answer that has no last frame.
var ErrCutOff error = kindError{"the broker's answer was cut off, so the result is incomplete", ErrUnavailable}

// maxSilence is how long a caller waits for the next frame.
const maxSilence = 30 * logquery.HeartbeatEvery
