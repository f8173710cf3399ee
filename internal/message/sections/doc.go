// Package sections finds the AMQP 1.0 sections in a stored message, and turns them into values that people can read. The broker and the
// log tools share it. docs/spec/format.md describes the stored form.
//
//	stored := sections.In(table)
//	shown := sections.Show(&header) // {"properties": {"subject": "order"}}
package sections
