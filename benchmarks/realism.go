package benchmarks

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/benchmarks/internal/compose"
	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/internal/sys/textfile"
)

// percent is a flag for a share, such as 5%.
type percent float64

func (p *percent) String() string { return strconv.FormatFloat(100*float64(*p), 'g', -1, 64) }
func (*percent) Type() string     { return "percent" }

// Set needs the sign, because 0.5 could mean a half.
func (p *percent) Set(text string) error {
	number, signed := strings.CutSuffix(text, "%")
	n, err := strconv.ParseFloat(number, 64)
	if err != nil || !signed && n != 0 || !(n >= 0 && n <= 100) {
		return errors.New("expected 0% to 100%, with the percent sign")
	}
	*p = percent(n / 100)
	return nil
}

// realismFlags give a workload the messages and the schedule of an application.
type realismFlags struct {
	spec   compose.Spec
	phases []string
}

func (r *realismFlags) declare(flags *pflag.FlagSet) {
	flags.StringArrayVar(&r.spec.Headers, "header", nil, "header as `NAME=VALUE`; VALUE may be a template, such as {{.N}}; can be repeated")
	flags.StringArrayVar(&r.spec.Properties, "property", nil, "property as `NAME=VALUE`, such as priority=5, expiration=30s or message-id={{uuid}}; can be repeated")
	flags.StringVar(&r.spec.Body, "body-template", "", "make each body from this `template`, or from the one in @FILE")
	flags.StringArrayVar(&r.phases, "phase", nil, "`part` of a schedule, such as '10s rate=5000 size=4KiB consumer-time=5ms name=burst'; can be repeated")
}

func (r *realismFlags) apply(flags *pflag.FlagSet, workloads []load.Workload) error {
	content, err := r.content(flags)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc([]string{"messages", "duration", "find-limit"}, flags.Changed); i >= 0 && r.phases != nil {
		return errors.New("--phase cannot be used with --messages, --duration or --find-limit: the phases set the run's length")
	}
	for i := range workloads {
		w := &workloads[i]
		if content != nil && w.Mode == load.ModeConsume {
			return errors.New("--header, --property and --body-template need a run that publishes")
		}
		if err = w.UseContent(content); err == nil && r.phases != nil {
			err = w.UseSchedule(r.phases)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *realismFlags) content(flags *pflag.FlagSet) (*compose.Composer, error) {
	spec := r.spec
	spec.Keys, _ = flags.GetStringArray("routing-key") // the flag exists
	if slices.ContainsFunc(spec.Keys, func(key string) bool { return len(key) > maxName && !compose.IsTemplate(key) }) {
		return nil, fmt.Errorf("--routing-key is longer than %d bytes", maxName)
	}
	if flags.Changed("body-template") && (spec.Body == "" || slices.ContainsFunc([]string{"body", "body-lines", "size"}, flags.Changed)) {
		return nil, errors.New("--body-template needs a template, and cannot be used with --body, --body-lines or --size")
	}
	if path, isFile := strings.CutPrefix(spec.Body, "@"); isFile {
		text, err := readAtMost(path, bodiesMemory)
		if err != nil {
			return nil, fmt.Errorf("--body-template: %w", err)
		}
		spec.Body = string(textfile.Decode(text))
	}
	return compose.New(spec)
}
