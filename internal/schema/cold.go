package schema

import (
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// These functions return nil for a record that has no cold part. They also do for a malformed one, which a restore or an undo reports.

// NotedColdPart returns the change of a cold part in the table of a [NoteCold].
func NotedColdPart(table amqp.RawTable) *cold.Part {
	if string(rawText(table, "op")) != NoteCold {
		return nil
	}
	part, _ := cold.DecodePart(string(rawText(table, cold.Field)))
	return part
}

// DefinedColdPart returns the cold part of the stream in a value of the field [Definition].
func DefinedColdPart(definition []byte) *cold.Part {
	for entry, rest, ok := CutEntry(definition); ok; entry, rest, ok = CutEntry(rest) {
		if part := NotedColdPart(entry); part != nil {
			return part
		}
	}
	return nil
}

// LostColdPart returns the cold part of the stream in the table of a [DeleteQueue], or of a [NoteRemoval] for [Limited].
func LostColdPart(table amqp.RawTable) *cold.Part {
	return DefinedColdPart(rawText(table, Definition))
}

func rawText(table amqp.RawTable, key string) []byte {
	value, _, err := table.Lookup(key)
	if text, ok := value.Longstr(); ok && err == nil {
		return text
	}
	return nil
}
