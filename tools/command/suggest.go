package command

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/terminal"
)

// Suggest returns a command line that the user of c can paste. It has the words, such as "queue", "show" and a name, followed by the
// virtual host and the broker that c was given, if the suggested command has those flags. Do not wrap it to the terminal's width.
func Suggest(c *cobra.Command, words ...string) string {
	suggested, _, _ := c.Root().Find(words) // an unknown command yields its parent, which has none of the flags
	flags := slices.DeleteFunc([]string{"vhost", "url", "data", "tls-ca", "tls-insecure"}, func(flag string) bool {
		return suggested.Flags().Lookup(flag) == nil || slices.Contains(words, "--"+flag)
	})
	line := name
	for _, word := range words {
		line += " " + Quote(word)
	}
	return line + Given(c, flags...)
}

// Given returns those of the flags that the user has set, quoted for a shell and each after a space. It leaves out lists, and the
// password of --url.
func Given(c *cobra.Command, flags ...string) (text string) {
	for _, flag := range flags {
		if on, _ := c.Flags().GetBool(flag); on {
			text += " --" + flag
		}
		value, err := c.Flags().GetString(flag)
		if err != nil || !c.Flags().Changed(flag) {
			continue
		}
		if flag == "url" {
			value = withoutPassword(value)
		}
		text += " --" + flag + " " + Quote(value)
	}
	return text
}

func withoutPassword(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Opaque != "" {
		return "URL" // any part of it may be the password
	}
	if u.User != nil {
		u.User = url.User(u.User.Username())
	}
	return u.String()
}

var plainWord = regexp.MustCompile(`^[\w./:,@%+=-]+$`)

// QuoteVerbatim quotes a word for a shell, if necessary, and leaves control characters as they are. Progress files store and compare
// the result, so it must not change.
func QuoteVerbatim(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// Quote quotes a word for a shell, if necessary. The result is safe to print on a terminal.
func Quote(word string) string {
	if terminal.Safe(word) == word {
		return QuoteVerbatim(word)
	}
	var escaped []byte
	for _, b := range []byte(word) {
		if b < ' ' || b > '~' || b == '\'' || b == '\\' {
			escaped = fmt.Appendf(escaped, `\%03o`, b)
		} else {
			escaped = append(escaped, b)
		}
	}
	return "$'" + string(escaped) + "'"
}
