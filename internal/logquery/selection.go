package logquery

import (
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
)

// Selection says which records a query is about. The zero value selects all. Package tools/selection compiles it.
type Selection struct {
	Since    string   // a time, an age as a rule
	From, To string   // numbers or times
	Kinds    []string // names of kinds; none is all
	VHosts   []string // names: any of them suffices, as with all lists but Headers
	Exchange []string
	Queues   []string
	Keys     []string // patterns of a topic exchange
	Headers  []string // name=value or name: all must hold
	Body     string   // text that it contains
	BodyLike string   // a regular expression
	Where    string   // an expression
	Limit    uint64   // 0 is none

	Unroutable bool   // only messages that no binding matched
	Selector   string // in the language of x-selector

	AckedBy, RejectedBy []string // connection names, consumer tags or users: any of both lists suffices

	Decoding *bodies.Options // turns on the binary formats; it may be nil
	// IncludeUndecoded lets a test for missing content select a body that could not be decoded.
	IncludeUndecoded bool
	// Normalized compares texts as an erasure does: after Unicode normalisation, and with a body that states no format as plain bytes. No
	// flag sets it.
	Normalized bool
}

// NamesConsumers reports whether the selection asks who has acked or rejected a message.
func (s *Selection) NamesConsumers() bool { return len(s.AckedBy)+len(s.RejectedBy) > 0 }

// Flags returns the flags of a selection, which set its fields.
func (s *Selection) Flags() *pflag.FlagSet {
	flags := newFlagSet()
	flags.StringVar(&s.Since, "since", s.Since, "select records since this `time`: 10m or 2d (ago), 15:04 (today), or any form that --from takes")
	flags.StringVar(&s.From, "from", s.From, "start at this record number or `time`: 15:04, 10m (ago), 2026-01-02, '2026-01-02 15:04', 2026-01-02T15:04:05.123Z; times without a zone are local")
	flags.StringVar(&s.To, "to", s.To, "end at this record number or `time`; that moment or day is included")
	flags.StringSliceVar(&s.Kinds, "kind", s.Kinds, "select records of these `kinds`")
	flags.StringArrayVar(&s.VHosts, "vhost", s.VHosts, "select records of the virtual host with this `name` (repeatable)")
	flags.StringArrayVar(&s.Exchange, "exchange", s.Exchange, "select messages published to the exchange with this `name`; '' is the default exchange (repeatable)")
	flags.StringArrayVar(&s.Queues, "queue", s.Queues, "select records of the queue with this `name`: its messages, acks, consumers and so on (repeatable)")
	flags.StringArrayVar(&s.Keys, "key", s.Keys, "select messages whose routing key matches this topic `pattern`: * is one word, # any number of words (repeatable)")
	flags.StringArrayVar(&s.Headers, "header", s.Headers, "select messages with this header: `name=value`, or name for any value (repeatable; all must match)")
	flags.StringVar(&s.Body, "body", s.Body, "select messages whose body contains this `text`")
	flags.StringVar(&s.BodyLike, "body-regexp", s.BodyLike, "select messages whose body matches this regular `expression` (Go syntax)")
	flags.StringVar(&s.Selector, "selector", s.Selector, "select messages for which this SQL `condition` on headers, properties and JSON body is true, such as \"tenant = 'acme' AND body.total > 100\"")
	flags.StringVar(&s.Where, "where", s.Where, "select records for which this `expression` is true, such as size > 1000 && headers[\"tenant\"] == \"acme\"")
	flags.StringArrayVar(&s.AckedBy, "acked-by", s.AckedBy, "select messages acked by this connection `name`, consumer tag or user (repeatable)")
	flags.StringArrayVar(&s.RejectedBy, "rejected-by", s.RejectedBy, "select messages rejected by this connection `name`, consumer tag or user (repeatable)")
	flags.BoolVar(&s.Unroutable, "unroutable", s.Unroutable, "select unroutable messages")
	flags.Uint64Var(&s.Limit, "limit", s.Limit, "stop after this `number` of records")
	s.decodingFlags(flags)
	flags.BoolVar(&s.IncludeUndecoded, api.IncludeUndecodedFlag, s.IncludeUndecoded, api.IncludeUndecodedUsage)
	return flags
}

func (s *Selection) decodingFlags(flags *pflag.FlagSet) {
	if s.Decoding == nil {
		s.Decoding = new(bodies.Options)
	}
	s.Decoding.RemoteFlags(flags)
}

// IsFilter reports whether a parameter selects records, or says how their bodies are read for that.
func IsFilter(name string) bool { return name != "limit" && new(Selection).Flags().Lookup(name) != nil }
