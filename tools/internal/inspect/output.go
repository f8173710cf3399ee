package inspect

import (
	"io"
	"strconv"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// formatOf returns the format in which records are shown.
func formatOf(o *logquery.Output) (render.Format, error) {
	switch {
	case o.JSON && o.Format.Given && o.Format.Value != "json":
		return 0, command.Usagef("use only one of --json and --output %s", o.Format.Value)
	case o.JSON:
		return render.JSON, nil
	case !o.Format.Given:
		return render.Human, nil
	}
	format, err := render.ParseFormat(o.Format.Value)
	return format, command.Usage(err)
}

// newRenderer returns a renderer for a job's records. out leads to the job's Out.
func newRenderer(j *logscan.Job, out io.Writer, names render.Names) (*render.Renderer, error) {
	o, t := &j.Output, terminal.Of(j.Out)
	format, err := formatOf(o)
	if err != nil {
		return nil, err
	}
	separator, err := strconv.Unquote(`"` + o.Separator + `"`)
	if err != nil {
		return nil, command.Usagef(`--separator %q has an unknown escape; use escapes like \n or \x00`, o.Separator)
	}
	formats, err := j.Decoding.Load()
	if err != nil {
		return nil, command.Usage(err)
	}
	decode := o.Decode.Value || !o.Decode.Given && (format == render.Human || formats != nil)
	return render.New(out, render.Config{
		Format: format, Color: t.HasColours(), Names: names, Decode: decode, Formats: formats, MaxShown: max(o.MaxBody, 0),
		Separator: separator, Width: t.Width(), Terminal: t.IsTerminal(),
	}), nil
}
