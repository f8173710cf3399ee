package render

import (
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// describeCold returns the offsets and runs that a note about a stream's cold part sets.
func describeCold(encoded string) any {
	part, err := cold.DecodePart(encoded)
	if err != nil {
		return []byte(encoded)
	}
	described := amqp.Table{}
	if part.First.Offset != 0 {
		described["first_offset"] = int64(part.First.Offset)
	}
	if part.Local.Offset != 0 {
		described["first_local_offset"] = int64(part.Local.Offset)
	}
	var runs []any
	for _, run := range part.Runs {
		runs = append(runs, amqp.Table{"folder": run.Folder, "from_offset": int64(run.From.Offset), "end_offset": int64(run.End.Offset)})
	}
	if runs != nil {
		described["runs"] = runs
	}
	return described
}
