package settings

import (
	"errors"
	"path"
	"regexp"
	"strings"

	"github.com/millrace-mq/millrace/internal/sys/textfile"
)

// These match the lines that set nothing, or only names, paths and Erlang's tuning.
var (
	harmlessInErlang = regexp.MustCompile(`^[][\s.]*(%.*)?$`)
	harmlessInShell  = regexp.MustCompile(`^\s*(#.*|(export\s+)?(RABBITMQ_)?(NODENAME|USE_LONGNAME|HOME|LOGS|DIST_PORT|PID_FILE|\w+_(BASE|DIR|LOG)|ERL_\w+|` +
		`IO_THREAD_POOL_SIZE|DISTRIBUTION_BUFFER_SIZE|SCHEDULER_BIND_TYPE|MAX_NUMBER_OF_\w+)=.*)?$`)
)

// CheckUnread refuses an advanced.config, rabbitmq.config or rabbitmq-env.conf that has settings, since Millrace reads none of these.
func CheckUnread(name string, data []byte) error {
	harmless := harmlessInErlang
	if path.Base(name) == "rabbitmq-env.conf" {
		harmless = harmlessInShell
	}
	for i, text := range strings.Split(string(textfile.Decode(data)), "\n") {
		if !harmless.MatchString(strings.TrimSpace(text)) {
			return at(Place{File: name, Line: i + 1}, "", errors.New("this file is not supported; move its settings to rabbitmq.conf, and remove it"))
		}
	}
	return nil
}
