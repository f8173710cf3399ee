package suite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/load"
)

// Config says what is run.
type Config struct {
	Suite      Suite
	Contenders []contender.Contender
	Rounds     int
	Scale      float64  // of the numbers of messages; 1 is as they are
	Only       []string // workloads by name or id, or axes; none is all
	// RunTime shortens a workload for a broker that would need longer; 0 is no limit. Suites that vary something ignore it.
	RunTime   time.Duration
	Settings  contender.Settings
	Generator string // executable whose 'bench' is the neighbours of a workload
	Patience  time.Duration
	Reconnect bool // see load.Workload
	// Progress is told when a measurement begins, each second of it, and what it gave; each may be nil.
	Begin func(c Case, broker string, round int)
	Ticks func(load.Tick)
	End   func(c Case, broker string, results []load.Result, err error)
}

// Validate reports all faults together.
func (c *Config) Validate() error {
	var faults []error
	if len(c.Contenders) == 0 {
		faults = append(faults, errors.New("no broker to measure"))
	}
	names := map[string]bool{}
	for _, contender := range c.Contenders {
		if names[contender.Name] {
			faults = append(faults, fmt.Errorf("two brokers are named %s", contender.Name))
		}
		names[contender.Name] = true
	}
	if c.Rounds < 1 || c.Rounds > 1000 {
		faults = append(faults, fmt.Errorf("rounds must be between 1 and 1000, not %d", c.Rounds))
	}
	if !(c.Scale > 0 && c.Scale <= 1000) {
		faults = append(faults, fmt.Errorf("scale must be above 0 and at most 1000, not %v", c.Scale))
	}
	if c.RunTime < 0 {
		faults = append(faults, fmt.Errorf("run time %v is negative", c.RunTime))
	}
	return errors.Join(faults...)
}

// Cases returns the cases that Run will run, at their final size. Each call gives their queues new names.
func (c *Config) Cases() ([]Case, error) {
	s := c.Suite
	s.Cases = slices.Clone(s.Cases)
	err := s.scale(c.Scale, c.Only)
	for i := range s.Cases {
		s.Cases[i].Workload.Isolate()
	}
	return s.Cases, err
}

// Outcome has the results of all rounds.
type Outcome struct {
	Suite    Suite
	Brokers  []string
	Versions []string // what each broker says of itself
	Rounds   int
	Rows     []*Row
}

// Row is a phase of a case: for each broker, in their order, a result of each round.
type Row struct {
	Case    Case
	Phase   string
	Results [][]load.Result
	Errors  []error // of each broker, those of its rounds together

	NoTLS     []int           // brokers that were not measured because their TLS port is not known
	Shortened map[int]float64 // by broker: the share of the workload that it ran, if less than all
	brief     bool            // cells leave out the spread of the rounds
}

// Run runs the suite. What goes wrong with one measurement is in its row, and the others go on; an error is
// that of the whole. When the context ends, the outcome is what was measured until then. A broker that cannot be reached in the
// beginning is an error, for there would be nothing to compare with; one that has gone meanwhile is left out from then on.
func Run(ctx context.Context, cfg Config) (*Outcome, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	var err error
	if cfg.Suite.Cases, err = cfg.Cases(); err != nil {
		return nil, err
	}
	if err := cfg.checkReconnect(); err != nil {
		return nil, err
	}
	o := &Outcome{Suite: cfg.Suite, Rounds: cfg.Rounds}
	for _, c := range cfg.Contenders {
		o.Brokers = append(o.Brokers, c.Name)
	}
	if err := cfg.identify(ctx, o); err != nil {
		return nil, err
	}
	gone := make([]bool, len(o.Brokers))
	together := 1
	if cfg.Suite.Paired {
		together = 2
	}
	for cases := range slices.Chunk(cfg.Suite.Cases, together) {
		if !slices.Contains(gone, false) {
			return o, errors.New("no broker is left to measure")
		}
		cfg.runInTurns(ctx, cases, gone, o)
		if ctx.Err() != nil {
			return o, context.Cause(ctx)
		}
	}
	return o, nil
}

// checkReconnect refuses Reconnect if some of the chosen workloads cannot do it.
func (cfg *Config) checkReconnect() error {
	var names []string
	for _, c := range cfg.Suite.Cases {
		c.Workload.Reconnect = true
		if cfg.Reconnect && (c.Beside != nil || c.Workload.Validate() != nil) {
			names = append(names, c.Workload.Name)
		}
	}
	if len(names) > 0 {
		return fmt.Errorf("--reconnect cannot be used with %s; choose other workloads with --only", strings.Join(names, ", "))
	}
	return nil
}

// runInTurns runs all rounds of the cases. Each round measures every case on every broker that has not gone.
func (cfg *Config) runInTurns(ctx context.Context, cases []Case, gone []bool, o *Outcome) {
	rows, prepared := make([][]*Row, len(cases)), make([][]*Case, len(cases))
	for n, c := range cases {
		rows[n] = o.rowsOf(c)
		prepared[n] = cfg.prepare(ctx, c, gone, o, rows[n])
	}
	for round := range cfg.Rounds {
		for n := range cases {
			for i, c := range prepared[n] {
				if ctx.Err() == nil && !gone[i] && c != nil {
					var unreachable *load.Unreachable
					gone[i] = errors.As(cfg.take(ctx, *c, i, round, o, rows[n]), &unreachable)
				}
			}
		}
	}
}

// prepare returns the case as each broker will run it, or nil for a broker that cannot run it. It records TLS ports
// that are not known, shortened workloads and failed trial runs in rows.
func (cfg *Config) prepare(ctx context.Context, c Case, gone []bool, o *Outcome, rows []*Row) []*Case {
	cases := make([]*Case, len(cfg.Contenders))
	for i, broker := range cfg.Contenders {
		if gone[i] || c.CPUs > 0 && !broker.Started() { // a running broker's CPUs cannot be set
			continue
		}
		if c.Workload.TLS && !broker.HasTLS() {
			for _, row := range rows {
				row.NoTLS = append(row.NoTLS, i)
			}
			continue
		}
		share, err := cfg.share(ctx, c, i, o)
		if ctx.Err() != nil {
			break
		}
		for _, row := range rows {
			row.Errors[i] = err
			if share < 1 {
				row.Shortened[i] = share
			}
		}
		cases[i] = new(c)
		cases[i].Workload.Scale(share)
	}
	return cases
}

// identify asks the brokers that run already who they are.
func (cfg *Config) identify(ctx context.Context, o *Outcome) error {
	o.Versions = make([]string, len(o.Brokers))
	var faults []error
	for i := range cfg.Contenders {
		c := &cfg.Contenders[i]
		if c.Started() {
			continue // it says so when it starts
		}
		running, err := c.Start(ctx, cfg.Settings)
		if err == nil {
			o.Versions[i], err = load.Reach(ctx, running.Address, cfg.Patience)
			for _, other := range running.Others() {
				if err != nil {
					o.Versions[i], err = load.Reach(ctx, other, cfg.Patience)
				}
			}
		}
		if err == nil && c.HasTLS() && slices.ContainsFunc(cfg.Suite.Cases, func(c Case) bool { return c.Workload.TLS }) {
			if running, err = c.Start(ctx, contender.Settings{TLS: true}); err == nil {
				_, err = load.Reach(ctx, running.Address, cfg.Patience)
			}
		}
		if err != nil {
			faults = append(faults, fmt.Errorf("%s: %w", c.Name, err))
		}
	}
	return errors.Join(faults...)
}

// rowsOf makes the rows of a case.
func (o *Outcome) rowsOf(c Case) []*Row {
	phases := []string{""}
	if c.Workload.Mode == load.ModeBacklog {
		phases = []string{"publish", "drain"}
	}
	var rows []*Row
	for _, phase := range phases {
		rows = append(rows, &Row{
			Case: c, Phase: phase, Results: make([][]load.Result, len(o.Brokers)), Errors: make([]error, len(o.Brokers)),
			Shortened: map[int]float64{},
		})
	}
	o.Rows = append(o.Rows, rows...)
	return rows
}

// take takes a case to a broker once. What went wrong is entered, and returned.
func (cfg *Config) take(ctx context.Context, c Case, broker, round int, o *Outcome, rows []*Row) error {
	name := cfg.Contenders[broker].Name
	if cfg.Begin != nil {
		cfg.Begin(c, name, round)
	}
	results, err := cfg.measure(ctx, c, &cfg.Contenders[broker], &o.Versions[broker])
	if ctx.Err() != nil {
		results, err = nil, nil // half of it tells nothing
	}
	for _, r := range results {
		for _, row := range rows {
			if row.Phase == r.Phase {
				row.Results[broker] = append(row.Results[broker], r)
			}
		}
	}
	for _, row := range rows {
		row.Errors[broker] = errors.Join(row.Errors[broker], err)
	}
	if cfg.End != nil {
		cfg.End(c, name, results, err)
	}
	return err
}

func (cfg *Config) measure(ctx context.Context, c Case, broker *contender.Contender, version *string) (results []load.Result, err error) {
	settings := cfg.Settings
	settings.CPUs, settings.TLS, settings.Stream = c.CPUs, c.Workload.TLS, c.Workload.Stream
	running, err := broker.Start(ctx, settings)
	if err != nil {
		return nil, &load.Unreachable{Reason: err}
	}
	defer func() { err = errors.Join(err, running.Stop()) }()
	*version = cmp.Or(*version, running.Version)
	m := load.Measurement{Workload: c.Workload, Address: running.Address, Others: running.Others(), StreamHost: running.StreamHost, Patience: cfg.Patience, Ticks: cfg.Ticks}
	m.Workload.Reconnect = cfg.Reconnect
	if c.Beside != nil {
		return cfg.measureBeside(ctx, m, running.Meter, c.Beside)
	}
	if running.Meter != nil {
		m.Meter = running.Meter
	}
	return m.Run(ctx)
}

// Failed says whether any measurement went wrong or found faults.
func (o *Outcome) Failed() bool { return len(o.faults()) > 0 }
