// Package qpid has a test that replays what Apache Qpid's clients of AMQP 0-10 sent to the broker, and compares the broker's answers with
// those that the clients accepted. The test needs no client.
//
// Each file in testdata is the transcript of one scenario. To record those of scenarios.py again, check out apache/qpid-python and run
//
//	PYTHONPATH=/path/to/qpid-python make test PKG=./internal/dev/clients/qpid ARGS="-qpid.run 'python2.7 scenarios.py' -qpid.record api_acquire,api_tx"
//
// For those of Scenarios.java, use the jars of apache/qpid-jms-amqp-0-x:
//
//	make test PKG=./internal/dev/clients/qpid ARGS="-qpid.run 'java -cp /path/to/lib/* Scenarios.java' -qpid.record java_xa,java_selectors"
//
// For each name, the test runs the command with two more arguments: that name, and the host:port of a proxy in front of a new broker. It
// saves the transcript if the command succeeds. Any client can be recorded in this way.
//
// # Transcripts
//
// Package transcript describes the format and the replay. A line is a control or a command, with the fields that are set.
// A client's line ends with the bytes that it sent, and only those are replayed.
//
//	1.0 > TxCommit{} sync | 0f01001200010000000000000502010100
//	1.0 < completed 7
//
// The broker's lines lack what depends on timing or the build. "completed" stands for the completion of one command with the sync bit.
//
// On each channel the broker's commands must keep their order, since that gives them their ids. So a scenario must wait for a delivery
// before it asks for a result.
package qpid
