package benchmarks

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/tools/command"
)

// partFile names what an instance leaves in its --out for 'millrace bench merge'.
const partFile = "instance-%v.json"

var runID = regexp.MustCompile(`^[\w-]{1,64}$`)

// instanceFlags say which run a process belongs to.
type instanceFlags struct{ run, instance string }

func (f *instanceFlags) declare(flags *pflag.FlagSet) {
	flags.StringVar(&f.run, "run-id", "", "`id` that is a part of the run's queue names, and that its instances share (default: a random one)")
	flags.StringVar(&f.instance, "instance", "", "be instance `K/N` of a run on several machines; all need the same workload and --run-id, and an --out")
}

func (f *instanceFlags) apply(flags *pflag.FlagSet, workloads []load.Workload) error {
	given := flags.Changed
	k, n, _ := strings.Cut(f.instance, "/")
	number, _ := strconv.Atoi(k) // 0 is refused
	count, _ := strconv.Atoi(n)
	switch {
	case given("run-id") && !runID.MatchString(f.run):
		return errors.New("--run-id must be 1 to 64 letters, digits, hyphens and underscores")
	case !given("instance"):
	case number < 1 || number > count:
		return fmt.Errorf("--instance must be K/N, such as 1/2 and 2/2, not %q", f.instance)
	case !given("run-id") || !given("url") || !given("out"):
		return errors.New("--instance requires --run-id, --url and --out")
	case len(workloads) > 1 || slices.ContainsFunc([]string{"find-limit", "recording"}, given):
		return errors.New("--instance takes one workload, and cannot be used with --find-limit or --recording")
	}
	for i := range workloads {
		w := &workloads[i]
		w.Run, w.Instance, w.Instances = f.run, max(number-1, 0), count
	}
	return nil
}

// isolate gives each workload without a --run-id a random one.
func (o *options) isolate() {
	for i := range o.workloads {
		o.workloads[i].Isolate()
	}
}

// mergeCommand is 'millrace bench merge'.
func mergeCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "merge FOLDER…", Short: "add up the instances of a run, and check it for losses", Args: command.Args("FOLDER…"),
		Long: "Add up the results and histograms of a run's instances, and compare all that they published with all that they received.\n" +
			"Each FOLDER is a copy of an instance's --out. The exit code is 1 if a message was lost, duplicated, reordered or misrouted,\n" +
			"or an instance failed.",
		Example: "\n  millrace bench merge one two --out whole",
	}
	var o output
	o.declare(c.Flags())
	c.Flags().StringVar(&o.folder, "out", "", "folder for results.json and the chart")
	command.Folder(c, "out")
	c.RunE = func(c *cobra.Command, folders []string) error {
		parts, err := readParts(folders)
		if err != nil {
			return err
		}
		result, failed := load.Merge(parts)
		if result == nil {
			return failed
		}
		files, err := openFiles(o)
		if err != nil {
			return err
		}
		r := report{out: c.OutOrStdout(), json: o.json}
		r.add(*result)
		files.result(*result)
		return r.conclude(failed, files.close())
	}
	return c
}

func readParts(folders []string) (parts []*load.Part, err error) {
	for _, folder := range folders {
		names, _ := fs.Glob(os.DirFS(folder), fmt.Sprintf(partFile, "*")) // the pattern is valid
		if len(names) == 0 {
			return nil, fmt.Errorf("%s has no %s: it is not the --out of an instance, or that instance was killed or never began", folder, fmt.Sprintf(partFile, "N"))
		}
		for _, name := range names {
			path, part := filepath.Join(folder, name), new(load.Part)
			text, err := os.ReadFile(path)
			if err != nil {
				return nil, err
			}
			if err := json.Unmarshal(text, part); err != nil {
				return nil, fmt.Errorf("%s: %w", path, err)
			}
			parts = append(parts, part)
		}
	}
	return parts, nil
}
