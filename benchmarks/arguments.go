package benchmarks

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/server/amqp"
)

// parseArguments reads NAME=VALUE of a flag for arguments. A value that is a whole number or true or false is sent as
// such, any other as text.
func parseArguments(flag string, fields []string) (amqp.Table, error) {
	if len(fields) == 0 {
		return nil, nil
	}
	table := amqp.Table{}
	for _, field := range fields {
		name, value, ok := strings.Cut(field, "=")
		if !ok || name == "" {
			return nil, fmt.Errorf("--%s: expected NAME=VALUE, got %q", flag, field)
		}
		if n, err := strconv.ParseInt(value, 10, 64); err == nil {
			table[name] = n
		} else if value == "true" || value == "false" {
			table[name] = value == "true"
		} else {
			table[name] = value
		}
	}
	return table, nil
}
