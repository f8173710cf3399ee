package operate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/selection/timeflag"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// messageFilter has the flags that choose messages of a queue.
type messageFilter struct {
	c        *cobra.Command
	vhost    *string
	records  *[]int64
	upTo     *uint64
	decoding *bodies.Options
}

// textFilters are the flags that go to the broker as they are, with their usage.
var textFilters = [][2]string{
	{"cause", "only dead letters with this `cause`: rejected, expired, maxlen, delivery_limit, or an exception as 'queue groups' shows it"},
	{"source", "only dead letters from this `queue`"},
	{"header", "the `header` to group by, or to compare with --value"},
	{"value", "only messages whose --header has this `value`"},
	{"text", "only messages whose key, properties or body contain this `text`, also inside a longer word"},
	{"selector", "only messages for which this SQL `condition` is true"},
}

func filterFlags(c *cobra.Command) *messageFilter {
	c.Args = command.Args("NAME")
	for _, flag := range textFilters {
		c.Flags().String(flag[0], "", flag[1])
	}
	c.Flags().String("since", "", "only messages that entered the queue at or after this `time`, such as 2h (ago) or 15:04")
	c.Flags().String("until", "", "only messages that entered the queue up to this `time`; that moment or day is included")
	c.Flags().Bool(api.IncludeUndecodedFlag, false, api.IncludeUndecodedUsage)
	filter := &messageFilter{
		c: c, vhost: vhostFlag(c),
		records:  c.Flags().Int64Slice("record", nil, "only the messages with these record `numbers`"),
		upTo:     upToFlag(c),
		decoding: decodingFlags(c),
	}
	c.Flag("record").DefValue = "" // or pflag shows "(default [])"
	return filter
}

// request returns the filter as the body of a request.
func (f *messageFilter) request() object {
	ask := object{}
	for _, name := range textFilters {
		if flag := f.c.Flag(name[0]); flag.Changed {
			ask[flag.Name] = flag.Value.String()
		}
	}
	if f.c.Flag("record").Changed {
		ask["records"] = *f.records
	}
	if f.c.Flag("up-to").Changed {
		ask["up_to"] = *f.upTo
	}
	if f.c.Flag(api.IncludeUndecodedFlag).Value.String() == "true" {
		ask["include_undecoded"] = true
	}
	return ask
}

// addTimes adds the time range to a request. It makes the flags absolute, so that a printed command means the same range later.
func (f *messageFilter) addTimes(ask object, now time.Time) error {
	for _, name := range []string{"since", "until"} {
		flag := f.c.Flag(name)
		if !flag.Changed {
			continue
		}
		m, err := timeflag.Parse(flag.Value.String(), now)
		if err != nil {
			return command.Usagef("--%s %w", name, err)
		}
		if m.OfToday && m.First.After(now) {
			note(f.c, "warning: --%s %s is in the future; did you mean 'yesterday %[2]s'?", name, flag.Value)
		}
		at := m.First
		if name == "until" {
			at = m.Last
		}
		ask[name] = at.UnixMilli()
		_ = flag.Value.Set(at.UTC().Format("2006-01-02T15:04:05.000Z")) // any string is valid
	}
	return nil
}

// warn prints the broker's warnings, except those about the selector's text, which precede every command.
func (f *messageFilter) warn(warnings []string) {
	printed := selector.Doubts(f.c.Flag("selector").Value.String())
	for _, text := range warnings {
		if !slices.Contains(printed, text) {
			note(f.c, "warning: %s", text)
		}
	}
}

// scan calls a route, and passes on the lines that are messages. It returns the last report, with an error too.
func (f *messageFilter) scan(ctx context.Context, a *client, queue, route string, ask object, each func(json.RawMessage) error) (last api.TriageLine, err error) {
	if err := cmp.Or(f.addTimes(ask, time.Now()), askToDecode(f.decoding, ask.setText)); err != nil {
		return last, err
	}
	defer func() { f.warn(last.Warnings) }()
	return f.read(ctx, a, path("queues", *f.vhost, queue, "messages", route), ask, each)
}

// read is scan for a complete request.
func (f *messageFilter) read(ctx context.Context, a *client, at string, ask object, each func(json.RawMessage) error) (last api.TriageLine, err error) {
	route := at[strings.LastIndexByte(at, '/')+1:]
	body, err := a.broker.Stream(ctx, http.MethodPost, at, ask)
	if refusal, ok := errors.AsType[*remote.Refusal](err); ok {
		return last, refusalOf(refusal, http.MethodPost, at)
	} else if err != nil {
		return last, err
	}
	defer body.Close()
	progress := new(terminal.Progress)
	defer func() { progress.Close() }()
	for lines := json.NewDecoder(body); err == nil && last.Kind != "end"; {
		var raw json.RawMessage
		var line api.TriageLine
		if err = lines.Decode(&raw); err == nil {
			err = json.Unmarshal(raw, &line)
		}
		switch {
		case err != nil:
			err = cmp.Or(ctx.Err(), fmt.Errorf("the broker stopped answering before it was done: %w", err))
		case line.Kind == "message" && each != nil:
			err = each(raw)
		case line.Kind == "error":
			last, err = line, errors.New(line.Reason)
		default:
			if last.Kind == "" && line.Kind == "progress" && each == nil {
				progress = terminal.NewProgress(f.c.ErrOrStderr(), route, int64(line.Total), terminal.Messages)
			}
			progress.Add(int64(line.Scanned - last.Scanned))
			last = line
		}
	}
	return last, err
}

func (f *messageFilter) printLine(line json.RawMessage) error {
	_, err := fmt.Fprintf(f.c.OutOrStdout(), "%s\n", line)
	return err
}

func queueMessages() *cobra.Command {
	c := &cobra.Command{
		Use: "messages NAME", Short: "page through a queue's messages with a filter, oldest first",
		Example: "\n  millrace queue messages dead --cause rejected -n 5",
	}
	f, asJSON := filterFlags(c), jsonFlag(c)
	limit, from := c.Flags().IntP("limit", "n", 10, "maximum number of messages"), c.Flags().String("from", "", "start at this `record`")
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		const shownBytes = 4 << 10
		ask, each := f.request(), f.printLine
		if ask["count"], ask["from"] = *limit, *from; !*asJSON {
			ask["truncate"], each = shownBytes, func(line json.RawMessage) error {
				var m object
				err := json.Unmarshal(line, &m)
				fmt.Fprintf(c.OutOrStdout(), "record %.0f, %s, ", m.number("record"), m.text("time"))
				printMessage(c, m)
				return err
			}
		}
		end, err := f.scan(ctx, a, args[0], "list", ask, each)
		if end.Next != "" {
			note(c, "There are more; add --from %s", end.Next)
		} else if err == nil && end.Matched == 0 {
			note(c, "No message matches.")
		}
		return err
	})
}

func queueDownload() *cobra.Command {
	c := &cobra.Command{
		Use: "download NAME", Short: "print whole messages as lines of JSON, without consuming them",
		Example: "\n  millrace queue download dead --source billing > billing.jsonl",
	}
	f := filterFlags(c)
	jsonFlag(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		end, err := f.scan(ctx, a, args[0], "download", f.request(), f.printLine)
		if err == nil {
			note(c, "%s downloaded", messages(end.Matched))
		}
		if end.Cold > 0 {
			command.Undone(c, "%s in the stream's cold part are missing", messages(end.Cold))
		}
		return err
	})
}

func queueGroups() *cobra.Command {
	c := &cobra.Command{
		Use: "groups NAME", Short: "count dead letters by cause, source queue and a header",
		Example: "\n  millrace queue groups dead\n  millrace queue groups dead --header tenant",
	}
	f, asJSON := filterFlags(c), jsonFlag(c)
	command.OnlyLooks(c)
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		end, err := f.scan(ctx, a, args[0], "groups", f.request(), nil)
		switch {
		case err != nil:
			return err
		case *asJSON:
			return json.NewEncoder(c.OutOrStdout()).Encode(end)
		}
		return printGroups(c, &end)
	})
}

func printGroups(c *cobra.Command, end *api.TriageLine) error {
	type group = api.MessageGroup
	if end.Matched == 0 {
		note(c, "No message matches.")
		return nil
	} else if end.Ungrouped > 0 {
		note(c, "There are too many groups; not counted below: %s", messages(end.Ungrouped))
	}
	columns := []column[group]{
		optional(left("SOURCE", func(g group) string { return g.Source })),
		optional(left("CAUSE", func(g group) string { return shortened(g.Cause, 80) })),
		left("VALUE", func(g group) string { return shortened(g.Value, 80) }), right("MESSAGES", func(g group) int { return g.Messages }),
		left("FIRST", func(g group) string { return g.First }), left("LAST", func(g group) string { return g.Last }),
		optional(left("STAYS BECAUSE", func(g group) string {
			return g.Stays + onlyIf(0 < g.Left && g.Left < g.Messages, fmt.Sprintf(" (%d of them)", g.Left))
		})),
	}
	if !c.Flag("header").Changed { // an optional column would also hide the value 0
		columns = slices.Delete(columns, 2, 3)
	}
	return printTable(c.OutOrStdout(), end.Groups, withoutUnused(end.Groups, columns)...)
}

func queueRetry() *cobra.Command {
	c := &cobra.Command{
		Use: "retry NAME", Short: "return dead letters to the queues that they came from",
		Long: "Return all dead letters, or those that the flags choose, to the queues that they came from. That includes the error\n" +
			"queues of Spring AMQP, MassTransit and NServiceBus. Without --yes, this is a dry run.",
		Example: "\n  millrace queue retry dead --cause rejected --yes\n  millrace queue retry dead --since 2h --limit 1000 --rate 50 --yes" +
			"\n  millrace queue retry dead --record 4711 --body-file fixed.json --yes",
	}
	to := c.Flags().String("to", "", "send them to this `queue` instead")
	file := c.Flags().String("body-file", "", "with one --record: take the new body from this `file`")
	edit := c.Flags().String("edit", "", "with one --record: `JSON` with properties, remove_properties or remove_headers")
	limit := c.Flags().IntP("limit", "n", 0, "maximum number of messages, oldest first; 0 retries all")
	rate := c.Flags().Int("rate", 0, "retry at most this many `messages` per second; 0 is unlimited")
	return triaging(c, func(ask object) (err error) {
		for name, n := range map[string]int{"limit": *limit, "rate": *rate} {
			if n < 0 {
				return command.Usagef("--%s must not be negative", name)
			}
			if n > 0 {
				ask[name] = n
			}
		}
		for _, name := range []string{"to", "body-file", "edit"} {
			if flag := c.Flag(name); flag.Changed && flag.Value.String() == "" {
				return command.Usagef("--%s is empty", name)
			}
		}
		changes := map[string]json.RawMessage{}
		if *edit != "" && (json.Unmarshal([]byte(*edit), &changes) != nil || changes == nil) {
			return command.Usagef(`--edit must be a JSON object, such as {"properties": {"headers": {"tenant": "north"}}}`)
		}
		if *file != "" {
			if changes["payload"] != nil {
				return command.Usagef("give the payload in --edit or in --body-file, not in both")
			}
			var body []byte
			body, err = os.ReadFile(*file)
			changes["payload"], _ = json.Marshal(body) // bytes always encode
			changes["payload_encoding"] = []byte(`"base64"`)
		}
		if len(changes) > 0 || *edit != "" {
			ask["edit"] = changes
		}
		if *to != "" {
			ask["to_queue"] = *to
		}
		return err
	})
}

func queueDiscard() *cobra.Command {
	return triaging(&cobra.Command{
		Use: "discard NAME", Short: "delete chosen messages; 'millrace undo' reverses it",
		Long:    "Delete all ready messages, or those that the flags choose. They are not dead-lettered.\nWithout --yes, this is a dry run.",
		Example: "\n  millrace queue discard dead --header tenant --value test --yes",
	}, func(object) error { return nil })
}

// triaging makes c act on the chosen messages. complete adds the command's own flags to the request.
func triaging(c *cobra.Command, complete func(ask object) error) *cobra.Command {
	f, asJSON, yes := filterFlags(c), jsonFlag(c), applyFlag(c)
	c.Flag("text").Usage = "only messages whose key, properties or body have this `text` as whole words"
	partial := c.Flags().Bool("partial", false, "also match --text inside longer words, numbers and addresses")
	return run(c, func(ctx context.Context, c *cobra.Command, a *client, args []string) error {
		ask := f.request()
		if *partial {
			ask["partial"] = true
		}
		if ask["header"] != nil && ask["value"] == nil {
			return command.Usagef("--header needs --value")
		}
		if ask["text"] == "" || ask["selector"] == "" { // as from an unset variable
			return command.Usagef("an empty --text or --selector would choose all messages")
		}
		if err := cmp.Or(complete(ask), f.addTimes(ask, time.Now()), askToDecode(f.decoding, ask.setText)); err != nil {
			return err
		}
		a.dryRun = !*yes
		outcome, err := a.perform(ctx, c, newAction(http.MethodPost, path("queues", *f.vhost, args[0], "messages", c.Name()), ask))
		if outcome == nil {
			return err
		}
		end := api.As[api.TriageLine](outcome.Answer)
		f.warn(end.Warnings)
		if end.Undecoded.Bodies > 0 && ask["selector"] != nil && ask["include_undecoded"] == nil {
			note(c, "Messages that could not be decoded are left alone; --%s takes their fields for NULL.", api.IncludeUndecodedFlag)
		}
		if !*asJSON && len(end.Groups) > 0 {
			err = cmp.Or(err, printGroups(c, &end))
		}
		outcome.Notes = slices.DeleteFunc(outcome.Notes, func(text string) bool { return strings.HasPrefix(text, "Warning: ") }) // they are on stderr
		return a.reportUpTo(c, args, true, outcome, err)
	})
}
