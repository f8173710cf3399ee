package operate

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/tools/command"
)

// advisedCommand matches a command in a broker's advice, unless it has quoted arguments.
var advisedCommand = regexp.MustCompile(`'millrace( [\w./:,@%+=-]+)+'`)

// completeAdvice adds a finding's queue and virtual host, and the user's broker, to the commands in its advice. It leaves a command
// alone if it needs other arguments.
func completeAdvice(c *cobra.Command, f api.Finding) string {
	return advisedCommand.ReplaceAllStringFunc(f.Advice, func(quoted string) string {
		words := strings.Fields(strings.Trim(quoted, "'"))[1:]
		advised, args, err := c.Root().Find(words)
		switch {
		case err != nil, strings.HasPrefix(f.Queue, "-"): // the name would be read as a flag
			return quoted
		case words[0] == "restore": // its --data is a new folder, not the broker's
			return quoted
		case len(args) > 0:
		case f.Queue != "" && words[0] == "queue" && strings.HasSuffix(advised.Use, " NAME"):
			words = append(words, f.Queue)
		case f.Queue != "" && words[0] == "undo":
			words = append(words, "--queue", f.Queue)
		case advised.ValidateArgs(nil) != nil:
			return quoted
		}
		if f.VHost != "" && f.VHost != "/" && advised.Flag("vhost") != nil && !slices.Contains(words, "--vhost") {
			words = append(words, "--vhost", f.VHost)
		}
		return "'" + command.Suggest(c, words...) + "'"
	})
}
