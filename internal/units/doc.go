// Package units reads and writes durations, sizes and counts, so that flags, API parameters and output spell them alike. Every duration
// and size that it writes, it also reads. Brokers store policies and arguments in narrower forms, most of them RabbitMQ's. [Setting] converts
// what a user types to those forms.
//
//	d, err := units.ParseDuration("1.5 days")
//	units.Duration(d)      // 1d12h
//	units.RoundSize(12345) // 12.3 kB
package units
