package benchmarks

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/compose"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// options are what 'millrace bench' is asked for.
type options struct {
	workloads []load.Workload
	broker    contender.Contender
	settings  contender.Settings
	protocol  protocol
	patience  time.Duration
	output    output
	recording recordingOptions

	brokers []contender.Contender // broker, or those of --against
	search  searchOptions
	consent consent
}

// output says what is written beside the table.
type output struct {
	json   bool
	locks  bool
	hdr    string // a file; "" is none
	csv    string
	folder string

	force bool // replace files in which there is something
}

// declare declares the flags that 'millrace bench merge' has too.
func (o *output) declare(flags *pflag.FlagSet) {
	flags.BoolVar(&o.json, "json", false, "print one JSON document instead of the table")
	flags.StringVar(&o.hdr, "hdr", "", "write latencies to this file, in HdrHistogram's log format")
	flags.BoolVarP(&o.force, "force", "f", false, "overwrite existing result files")
}

const measureText = `Benchmark an AMQP 0-9-1, 1.0, 0-10 or MQTT broker, with a predefined workload or one that you set up with flags.

The default workload runs for 10 s with one producer, one queue and one consumer. It sends transient 1 KiB messages through
the default exchange, with a prefetch count of 1,000 and one ack per 100 messages.

Bodies of 16 bytes or more carry a producer id and a sequence number. If any message is lost, duplicated, reordered, misrouted
or left over, the exit code is 1. Ctrl-C or closing the terminal stops the run, prints the results so far, deletes the queues
and exits with 130; a second Ctrl-C exits immediately. The queues of a run that is killed expire after a day.

A run deletes and drains only queues of its own, unless you agree at a terminal or pass --yes. With --to-exchange and
--from-queue it loads your own topology, and declares nothing. Templates are those of Go's text/template, with {{.N}},
{{random 1 100}}, {{choice "a" "b"}}, {{uuid}} and {{now.Unix}}.

On a running Millrace, the load displaces older history, so consumed messages may no longer be found or replayed.`

const measureExample = `
  millrace bench                                     10 s of 1 KiB messages on a temporary broker
  millrace bench --url amqp://guest:guest@host:5672 --persistent --window 1000 --duration 30s --server-pid 4711
  millrace bench --url amqp://host --producers 4 --consumers 4 --queues 4 --size 100:70,1000:25,65536:5
  millrace bench --url amqp://host --rate 5000 --persistent --window 1000 --hdr latency.hlog --csv seconds.csv
  millrace bench --url amqp://host --exchange topic --bindings 1000 --queues 10 --consumers 10
  millrace bench --url amqp://host --queue-arg x-queue-type=quorum --persistent --window 100
  millrace bench --url amqp://host --publish-only --messages 1000000 && millrace bench --url amqp://host --consume-only
  millrace bench --url amqp://one,amqp://two,amqp://three --reconnect --persistent --window 100 --rate 1000 --duration 1m
  millrace bench --protocol amqp1 --persistent --window 1000 --url amqp://host
  millrace bench --protocol stream --super-stream 12 --url amqp://host/events
  millrace bench --protocol mqtt --qos 1 --consumers 100 --url mqtt://host
  millrace bench --url amqp://host --to-exchange shop --routing-key 'order.{{choice "new" "paid"}}' --watch-queue billing --rate 500
  millrace bench --phase '10s rate=100' --phase '5s rate=5000' --phase '20s rate=100' --consumer-time 1ms --reject 2% --out burst
  millrace bench --find-limit 50ms --body-lines orders.jsonl --persistent --window 1000 --out limits
  millrace bench --recording /var/lib/millrace --from 1h --speed 10x
  millrace bench --workload W3,W9                    named workloads, or all; flags change them`

// declareOptions declares the flags, and returns what reads them once they are parsed, and the folder of --data.
func declareOptions(flags *pflag.FlagSet) (resolve func() (options, error), data *string) {
	var o options
	names := flags.StringSlice("workload", nil, "predefined workloads to run: names, W numbers or all")
	url := flags.String("url", "", "broker URL: amqp://user:password@host:port/vhost, amqps://, mqtt:// or mqtts://, or several with commas for a cluster; by default, each workload starts its own broker")
	o.protocol.declare(flags)
	var trust client.TLS
	flags.StringVar(&trust.CA, "tls-ca", "", "CA certificate file for TLS connections")
	flags.BoolVar(&trust.Insecure, "tls-insecure", false, "do not verify the broker's TLS certificate")
	pids := flags.String("server-pid", "", "comma-separated process ids of the broker at --url, to report its CPU time and memory; includes child processes")
	flags.StringVar(&o.settings.Data, "data", "", "folder for the temporary data of brokers that the benchmark starts")
	flags.StringVar(&o.settings.Sync, "sync", "disk", "sync level of brokers that the benchmark starts: disk or os")
	flags.DurationVar(&o.patience, "patience", load.DefaultPatience, "fail after this long without progress")
	o.output.declare(flags)
	flags.BoolVar(&o.output.locks, "locks", false, "also print the time that a temporary broker spends under its locks, and that of kernel threads")
	flags.StringVar(&o.output.csv, "csv", "", "write per-second rates to this CSV file")
	load := newLoadFlags(flags)
	o.recording.declare(flags)
	var bodies bodyFlags
	bodies.declare(flags)
	var realism realismFlags
	realism.declare(flags)
	var instance instanceFlags
	instance.declare(flags)
	o.search.declare(flags)
	o.consent.declare(flags)

	return func() (options, error) {
		var err error
		o.workloads, err = load.workloads(*names, *url == "")
		o.workloads = o.protocol.adapt(o.workloads, slices.Contains(*names, "all"))
		faults := []error{err, o.protocol.validate(flags), o.locate(*url, *pids, trust), o.recording.apply(flags, o.workloads)}
		faults = append(faults, bodies.apply(flags, o.workloads), realism.apply(flags, o.workloads), o.resolveSearch(flags, trust), instance.apply(flags, o.workloads))
		if err := errors.Join(faults...); err != nil && realism.phases != nil { // a half-read schedule would add misleading errors
			return o, err
		}
		o.output.folder = o.search.out
		o.settings.MQTT = o.protocol.name == protocolMQTT
		for i := range o.workloads {
			if len(*names) == 0 && !flags.Changed("latency") {
				timeIfPossible(&o.workloads[i])
			}
			if err := o.workloads[i].Validate(); err != nil {
				faults = append(faults, fmt.Errorf("%s: %w", o.workloads[i].Name, err))
			}
		}
		faults = append(faults, o.validate(*url))
		return o, errors.Join(faults...)
	}, &o.settings.Data
}

// timeIfPossible measures the latency of a workload that allows it. The predefined ones measure only what they are defined to.
func timeIfPossible(w *load.Workload) {
	timed := *w
	if timed.Latency = true; w.Mode == load.ModeFlow && !w.StopReading && timed.Validate() == nil {
		w.Latency = true
	}
}

// locate finds the broker.
func (o *options) locate(url, pids string, trust client.TLS) (err error) {
	if url == "" {
		o.broker, err = contender.Parse(contender.Itself, trust)
		if pids != "" {
			err = errors.Join(err, errors.New("--server-pid requires --url"))
		}
		return err
	}
	ids, pidErr := contender.ParsePIDs(pids)
	nodes, err := contender.ParseURLs(url, trust, o.protocol.parseURL)
	o.broker = contender.AtNodes(nodes, ids)
	return errors.Join(err, pidErr)
}

func (o *options) validate(url string) error {
	var faults []error
	for _, w := range o.workloads {
		if url == "" && (w.Mode == load.ModePublish && w.QueueName != "" || w.Mode == load.ModeConsume) {
			faults = append(faults, errors.New("--consume-only, and --queue-name with --publish-only, require --url: a temporary broker stops after the run"))
			break
		}
	}
	for _, w := range o.workloads {
		if 2*w.ConsumerTime > o.patience {
			faults = append(faults, errors.New("--patience must be at least twice --consumer-time"))
		}
		if w.TLS && !o.broker.HasTLS() {
			faults = append(faults, fmt.Errorf("%s runs over TLS, so --url must be amqps://", w.Name))
		}
	}
	if o.patience < time.Second {
		faults = append(faults, fmt.Errorf("--patience must be at least 1s, not %v", o.patience))
	}
	return errors.Join(append(faults, contender.CheckSync(o.settings.Sync))...)
}

const reconnectUsage = "reconnect after a failure, for as long as --patience, and report each outage"

// loadFlags change workloads.
type loadFlags struct {
	flags                        *pflag.FlagSet
	change                       load.Workload // what the flags say
	exchange                     string
	existing                     existingFlags
	arguments, consumerArguments []string
	only                         struct{ publish, consume, backlog bool }
}

func newLoadFlags(flags *pflag.FlagSet) *loadFlags {
	f := &loadFlags{flags: flags}
	c := &f.change
	flags.IntVar(&c.Messages, "messages", 0, "number of messages to publish; with --consume-only, the maximum to consume")
	flags.DurationVar(&c.Duration, "duration", 0, "publish for this long, instead of a fixed number of messages")
	flags.DurationVar(&c.WarmUp, "warm-up", 0, "run for this long before measuring")
	flags.Var(&c.Size, "size", "body size: fixed (1024), a range (100-5000) or weighted (100:70,1000:25,64KiB:5)")
	flags.IntVar(&c.Producers, "producers", 0, "number of producers")
	flags.IntVar(&c.Consumers, "consumers", 0, "number of consumers; at least one per queue")
	flags.IntVar(&c.Connections, "connections", 0, "number of shared connections, with one channel per producer or consumer; 0 gives each its own connection")
	flags.IntVar(&c.Queues, "queues", 0, "number of queues")
	flags.StringVar(&c.QueueName, "queue-name", "", "queue name, with the suffixes .0, .1, … for several queues; existing queues of that name are DELETED if you agree, except with --consume-only")
	flags.StringArrayVar(&f.arguments, "queue-arg", nil, "queue argument, such as x-queue-type=quorum; can be repeated")
	flags.StringArrayVar(&f.consumerArguments, "consumer-arg", nil, "consumer argument, such as x-stream-offset=first; can be repeated")
	flags.IntVar(&c.IdleQueues, "idle-queues", 0, "number of extra queues that stay unused")
	flags.StringVar(&f.exchange, "exchange", "", "exchange type: default, direct, fanout, topic or headers")
	flags.IntVar(&c.Bindings, "bindings", 0, "number of bindings, spread over the queues; for direct, topic and headers exchanges")
	flags.IntVar(&c.IdleBindings, "idle-bindings", 0, "number of extra bindings that never match")
	flags.StringArrayVar(&c.BindingKeys, "binding-key", nil, "binding key or pattern; can be repeated, and keys are assigned to queues round-robin")
	flags.StringArrayVar(&c.RoutingKeys, "routing-key", nil, "routing key, or a template for one; can be repeated, and keys are used round-robin")
	flags.BoolVar(&c.Persistent, "persistent", false, "publish persistent messages")
	flags.IntVar(&c.Window, "window", 0, "maximum unconfirmed messages per producer; 0 disables confirms")
	flags.BoolVar(&c.Batches, "batches", false, "publish a whole window, then wait for all of its confirms")
	flags.IntVar(&c.Rate, "rate", 0, "total publish rate in messages per second, with latency measured from each scheduled send time; 0 is unlimited")
	flags.BoolVar(&c.Latency, "latency", false, "measure latency even without --rate, from the actual send time; the default without --workload")
	flags.IntVar(&c.Prefetch, "prefetch", 0, "prefetch count per consumer; 0 is unlimited")
	flags.IntVar(&c.AckEvery, "ack-every", 0, "send one ack per this many deliveries")
	flags.IntVar(&c.ConsumerRate, "consumer-rate", 0, "total consume rate in messages per second; 0 is unlimited")
	flags.DurationVar(&c.ConsumerTime, "consumer-time", 0, "time that a consumer takes for each message, before its ack")
	flags.Var((*percent)(&c.Requeue), "requeue", "share of the first deliveries that consumers requeue, such as 10%")
	flags.Var((*percent)(&c.Reject), "reject", "share of the messages that consumers reject without requeuing, such as 2%")
	f.existing.declare(flags)
	flags.BoolVar(&c.StopReading, "stop-reading", false, "simulate hung consumers that stop reading from their sockets")
	flags.BoolVar(&c.Reconnect, "reconnect", false, reconnectUsage)
	flags.BoolVar(&c.AutoAck, "auto-ack", false, "consume without acknowledgements")
	flags.IntVar(&c.Prefill, "prefill", 0, "publish this many messages first, and maintain that backlog during the run")
	flags.BoolVar(&f.only.backlog, "backlog", false, "publish everything, then consume it")
	flags.BoolVar(&f.only.publish, "publish-only", false, "only publish, and keep the queues and their messages")
	flags.BoolVar(&f.only.consume, "consume-only", false, "only consume and count the messages in existing queues")
	return f
}

// workloads returns the named workloads, or the default one, as the flags change them. "all" includes the variants for TLS and
// other versions of AMQP only with a temporary broker. With --url, the scheme and --protocol decide for every workload.
func (f *loadFlags) workloads(names []string, temporary bool) ([]load.Workload, error) {
	var chosen []load.Workload
	for _, name := range names {
		if name == "all" {
			chosen = append(chosen, slices.DeleteFunc(load.Catalogue(), func(w load.Workload) bool { return (w.TLS || !w.AMQP091()) && !temporary })...)
			continue
		}
		w, ok := load.Find(name)
		if !ok {
			return nil, fmt.Errorf("unknown workload %q; 'millrace bench list' lists them", name)
		}
		chosen = append(chosen, w)
	}
	if len(names) == 0 {
		chosen = []load.Workload{load.Base()}
	}
	if err := f.prepare(); err != nil {
		return nil, err
	}
	for i := range chosen {
		f.apply(&chosen[i])
	}
	return chosen, nil
}

// prepare reads the flags whose text is not their value.
func (f *loadFlags) prepare() (err error) {
	if f.change.Arguments, err = parseArguments("queue-arg", f.arguments); err == nil {
		f.change.ConsumerArguments, err = parseArguments("consumer-arg", f.consumerArguments)
	}
	if err != nil {
		return err
	}
	f.change.Exchange = load.ExchangeKind(strings.ToLower(f.exchange))
	switch f.change.Exchange {
	case "", load.ExchangeDefault, load.ExchangeDirect, load.ExchangeFanout, load.ExchangeTopic, load.ExchangeHeaders:
	default:
		return fmt.Errorf("--exchange must be default, direct, fanout, topic or headers, not %q; --to-exchange takes the name of an existing one", f.exchange)
	}
	if err := f.existing.check(); err != nil {
		return err
	}
	modes := 0
	for mode, on := range map[load.Mode]bool{
		load.ModeBacklog: f.only.backlog, load.ModePublish: f.only.publish, load.ModeConsume: f.only.consume,
	} {
		if on {
			f.change.Mode = mode
			modes++
		}
	}
	if modes > 1 {
		return errors.New("--backlog, --publish-only and --consume-only cannot be used together")
	}
	return nil
}

// apply copies the fields whose flags are given, and sees to what follows from them.
func (f *loadFlags) apply(w *load.Workload) {
	c := &f.change
	given := f.flags.Changed
	for name, set := range map[string]func(){
		"messages":      func() { w.Messages = c.Messages },
		"duration":      func() { w.Duration = c.Duration },
		"warm-up":       func() { w.WarmUp = c.WarmUp },
		"size":          func() { w.Size = c.Size },
		"producers":     func() { w.Producers = c.Producers },
		"consumers":     func() { w.Consumers = c.Consumers },
		"connections":   func() { w.Connections = c.Connections },
		"queues":        func() { w.Queues = c.Queues },
		"queue-name":    func() { w.QueueName = c.QueueName },
		"queue-arg":     func() { w.Arguments = c.Arguments },
		"consumer-arg":  func() { w.ConsumerArguments = c.ConsumerArguments },
		"idle-queues":   func() { w.IdleQueues = c.IdleQueues },
		"exchange":      func() { w.Exchange = c.Exchange },
		"bindings":      func() { w.Bindings = c.Bindings },
		"idle-bindings": func() { w.IdleBindings = c.IdleBindings },
		"consumer-rate": func() { w.ConsumerRate = c.ConsumerRate },
		"consumer-time": func() { w.ConsumerTime = c.ConsumerTime },
		"requeue":       func() { w.Requeue = c.Requeue },
		"reject":        func() { w.Reject = c.Reject },
		"stop-reading":  func() { w.StopReading = c.StopReading },
		"binding-key":   func() { w.BindingKeys = c.BindingKeys },
		"routing-key":   func() { w.RoutingKeys = c.RoutingKeys },
		"persistent":    func() { w.Persistent = c.Persistent },
		"window":        func() { w.Window = c.Window },
		"batches":       func() { w.Batches = c.Batches },
		"rate":          func() { w.Rate = c.Rate },
		"latency":       func() { w.Latency = c.Latency },
		"prefetch":      func() { w.Prefetch = c.Prefetch },
		"ack-every":     func() { w.AckEvery = c.AckEvery },
		"reconnect":     func() { w.Reconnect = c.Reconnect },
		"auto-ack":      func() { w.AutoAck = c.AutoAck },
		"prefill":       func() { w.Prefill = c.Prefill },
	} {
		if given(name) {
			set()
		}
	}
	if f.only.backlog || f.only.publish || f.only.consume {
		w.Mode = c.Mode
	}
	f.existing.apply(w)
	if given("duration") && !given("messages") {
		w.Messages = 0
	}
	if given("messages") && !given("duration") {
		w.Duration = 0
	}
	if w.Messages == 0 && w.Duration == 0 && !given("messages") && w.Mode != load.ModeConsume && w.Mode != load.ModeDeclare {
		w.Duration = defaultDuration
	}
	if (given("queues") || given("from-queue")) && !given("consumers") && w.Consumers < w.Queues {
		w.Consumers = w.Queues
	}
	if !given("ack-every") && w.Prefetch > 0 {
		w.AckEvery = min(w.AckEvery, w.Prefetch)
	}
	if !given("bindings") && (given("exchange") || given("queues")) && w.Bindings < w.Queues {
		w.Bindings = w.Queues
	}
}

// defaultDuration is how long a workload publishes if nothing says how much.
const defaultDuration = 10 * time.Second

// parseArguments reads NAME=VALUE of a flag for arguments. A size or a time is converted to the argument's unit.
func parseArguments(flag string, fields []string) (amqp.Table, error) {
	if len(fields) == 0 {
		return nil, nil
	}
	table := amqp.Table{}
	for _, field := range fields {
		name, value, err := compose.Pair(flag, field)
		if err != nil {
			return nil, err
		}
		if table[name], err = units.Argument(name, compose.Value(name, value)); err != nil {
			return nil, fmt.Errorf("--%s %w", flag, err)
		}
	}
	return table, nil
}
