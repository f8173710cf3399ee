package logquery

import (
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/units"
)

// Argument is the parameter that stands for a command's arguments.
const Argument = "argument"

// SetArguments takes a command's arguments: a search text, a record number or a queue's name.
func (q *Query) SetArguments(args []string) (err error) {
	switch {
	case q.View == Erasable:
		q.Phrases = args
	case q.View == Search:
		q.Text = strings.Join(args, " ")
	case q.View == Queue && len(args) == 1:
		q.Queues = args
	case q.View == Queue:
		return Usagef("give the name of one queue")
	case q.View == Explain && len(args) == 1:
		if q.Record, err = strconv.ParseUint(args[0], 10, 64); err != nil || q.Record == 0 {
			return Usagef("%q is not a record number; for an id, use --message-id, --correlation-id or --trace-id", args[0])
		}
	case len(args) > 0:
		return Usagef("%s does not accept the argument %.100q", q.View, args[len(args)-1])
	}
	return nil
}

// arguments reverses SetArguments.
func (q *Query) arguments() []string {
	switch {
	case q.View == Queue:
		return q.Queues
	case q.View == Erasable:
		return q.Phrases
	case q.Text != "":
		return []string{q.Text}
	case q.Record != 0:
		return []string{strconv.FormatUint(q.Record, 10)}
	}
	return nil
}

// parameters is [Query.Flags] with those that only a remote caller sets.
func (q *Query) parameters() *pflag.FlagSet {
	f, o := q.Flags(), &q.Output
	f.BoolVar(&o.Rows, "rows", o.Rows, "")
	f.IntVar(&o.Width, "width", o.Width, "")
	f.BoolVar(&o.Colours, "colours", o.Colours, "")
	f.StringVar(&o.URL, "caller-url", o.URL, "")
	f.Uint64Var(&q.After, "after", q.After, "")
	if q.View == Export {
		f.BoolVar(&q.Follow, "follow", q.Follow, "")
	}
	return f
}

// Parse returns the query that URL parameters describe. Its errors are usage errors.
func Parse(view View, parameters url.Values) (*Query, error) {
	q := New(view)
	flags := q.parameters()
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		for _, value := range parameters[name] {
			switch {
			case strings.ContainsRune(value, 0): // no command could be given one
				return nil, Usagef("%.100q must not contain a NUL character", name)
			case name == Argument:
			case flags.Lookup(name) == nil:
				return nil, Usagef("%s does not accept the parameter %.100q", view, name)
			default:
				if err := flags.Set(name, respell(flags.Lookup(name), value)); err != nil {
					return nil, Usagef("%.400s", err)
				}
			}
		}
	}
	return q, q.SetArguments(parameters[Argument])
}

// respell lets a parameter have any spelling of a duration that a command takes, such as 1d.
func respell(f *pflag.Flag, text string) string {
	if d, err := units.ParseDuration(text); err == nil && f.Value.Type() == "duration" {
		return d.String()
	}
	return text
}

// Values reverses [Parse]. It leaves out the parameters that have their defaults.
func (q Query) Values() url.Values {
	values, defaults := url.Values{}, New(q.View).parameters()
	q.parameters().VisitAll(func(f *pflag.Flag) {
		optional, isOptional := f.Value.(interface{ isGiven() bool })
		list, isList := f.Value.(pflag.SliceValue)
		switch text := f.Value.String(); {
		case isOptional && optional.isGiven():
			values.Set(f.Name, text)
		case isList && f.Value.Type() == "stringArray":
			for _, value := range list.GetSlice() {
				values.Add(f.Name, value)
			}
		case text == defaults.Lookup(f.Name).Value.String():
		case isList:
			values.Set(f.Name, text[1:len(text)-1]) // CSV in brackets
		default:
			values.Set(f.Name, text)
		}
	})
	if args := q.arguments(); args != nil {
		values[Argument] = args
	}
	return values
}
