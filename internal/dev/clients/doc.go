// Package clients holds programs that use the broker through stock clients in C, Go, Java, JavaScript, PHP, Python and Ruby.
//
// `make clients` runs them with the script "run", whose --help lists its options. The clients come from Debian, npm and the Go module proxy.
// Erlang's comes with RabbitMQ. A missing client fails the run. Package failover takes them through 20 changes of leader, and checks for
// loss, reordering and QoS 2 duplicates.
//
// `run --rabbitmq` runs them on RabbitMQ: a failure there too is no fault of Millrace. Python's amqplib fails on RabbitMQ 4, which does not
// serve AMQP 0-8. The clients of AMQP 1.0 and MQTT run only on Millrace.
//
// Qpid JMS and Qpid's clients of AMQP 0-10 are not installed. Packages jms and qpid replay their transcripts, and say how to record them.
package clients
