// Package plugins names the RabbitMQ plugins whose features Millrace includes. Millrace loads no plugins: the names are for scripts
// and files that were written for RabbitMQ.
//
//	supported := slices.Contains(plugins.BuiltIn, "rabbitmq_shovel")
package plugins
