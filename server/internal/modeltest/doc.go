// Package modeltest holds the seeded black-box model test. It has only tests.
//
// Each seed starts a broker process and plays random operations over AMQP 0-9-1, MQTT, the HTTP API and the command line. Package
// model predicts the result of each. After every step the test compares the broker's answer and state with the model, and after every
// kind of restart it compares everything.
//
//	go test -count=1 ./server/internal/modeltest -run 'TestModel$' -model.first 1 -model.seeds 1000
//
// TestModelOnACluster plays the same operations on three nodes. To the model, a change of leader is a restart.
// TestModelOnSeveralGroups spreads the virtual hosts over three raft groups, and a change of leader restarts only those of its group.
//
// Every run ends with the check of package conservation. TestFeaturePairs has no model and relies on that check alone: its applications
// run at once, with timers, bridges, and slow and failing consumers. It begins in pairs_test.go.
//
// operations_test.go has the table of operations, and each subject has a file. CONTRIBUTING.md says how to add one.
//
// A seed of the model does one thing at a time. Its random choices depend only on the model, never on the broker's
// answers or on timing, so the same seed always plays the same steps.
package modeltest
