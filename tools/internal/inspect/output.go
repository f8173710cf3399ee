package inspect

import (
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// output holds the flags that format records.
type output struct {
	command   *cobra.Command
	format    string
	asJSON    bool
	decode    bool
	maxBody   int
	separator string
}

// outputFlags gives a command the flags that say how records are shown.
func outputFlags(c *cobra.Command) *output {
	o := &output{command: c}
	f := c.Flags()
	f.StringVarP(&o.format, "output", "o", "human", "output `format`: human, json (one object per line), raw (bodies only) or hex")
	command.Choices(c, "output", "human\treadable text", "json\tone object per line", "raw\tmessage bodies only", "hex\thex dump of bodies")
	f.BoolVar(&o.asJSON, "json", false, "same as --output json")
	f.BoolVar(&o.decode, "decode", false, "decompress bodies, convert them to UTF-8 and format JSON; always on for human, --decode-as and --schema, unless --decode=false")
	f.IntVar(&o.maxBody, "max-body", 4096, "show at most this many `bytes` of a body (human and hex); 0 shows all")
	f.StringVar(&o.separator, "separator", `\n`, "write this `text` after each body (raw), with escapes such as \\n")
	return o
}

// parse reads the format.
func (o *output) parse() (render.Format, error) {
	if o.asJSON {
		if o.command.Flags().Changed("output") && o.format != "json" {
			return 0, command.Usagef("use only one of --json and --output %s", o.format)
		}
		return render.JSON, nil
	}
	format, err := render.ParseFormat(o.format)
	return format, command.Usage(err)
}

// renderer returns a renderer for the flags.
func (o *output) renderer(out io.Writer, names render.Names) (*render.Renderer, error) {
	format, err := o.parse()
	if err != nil {
		return nil, err
	}
	separator, err := strconv.Unquote(`"` + o.separator + `"`)
	if err != nil {
		return nil, command.Usagef(`--separator %q has an unknown escape; use escapes like \n or \x00`, o.separator)
	}
	formats, err := bodies.OptionsOf(o.command.Flags()).Load()
	if err != nil {
		return nil, command.Usage(err)
	}
	decode := o.decode
	if !o.command.Flags().Changed("decode") {
		decode = format == render.Human || formats != nil
	}
	return render.New(out, render.Config{
		Format: format, Color: terminal.Of(o.command.OutOrStdout()).HasColours(), Names: names, Decode: decode, Formats: formats, MaxShown: max(o.maxBody, 0),
		Separator: separator, Width: terminal.Of(o.command.OutOrStdout()).Width(), Terminal: terminal.Of(o.command.OutOrStdout()).IsTerminal(),
	}), nil
}
