package transfer

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/republish"
	"github.com/millrace-mq/millrace/tools/selection"
)

// source supplies the messages to send or export.
type source interface {
	// each calls fn for each selected message, in order, until fn fails. The message is valid only
	// during the call. Every call of each starts from the beginning.
	each(ctx context.Context, fn func(*archive.Message) error) error
	// String says where messages come from.
	String() string
	// declaration returns the arguments and bindings of a source queue, if they are known yet.
	declaration(queue string) (archive.Declaration, bool)
	// unbound returns the bindings that existing queues have lost since --at, for example by being declared again.
	unbound() []republish.Unbound
	// finish reports the source's faults, and returns the command's error.
	finish() error
}

// selectionText returns the selection flags that were given, as they would be typed.
func selectionText(flags *pflag.FlagSet, also ...string) string {
	known := pflag.NewFlagSet("", pflag.ContinueOnError)
	selection.Flags(known)
	var words []string
	flags.Visit(func(f *pflag.Flag) {
		if known.Lookup(f.Name) == nil && !slices.Contains(also, f.Name) {
			return
		}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			for _, value := range list.GetSlice() {
				words = append(words, "--"+f.Name, command.QuoteVerbatim(value))
			}
			return
		}
		words = append(words, "--"+f.Name)
		if f.Value.Type() != "bool" {
			words = append(words, command.QuoteVerbatim(f.Value.String()))
		}
	})
	return strings.Join(words, " ")
}
