// Package admin runs administrative operations on a Kafka cluster: topics, groups, configurations, ACLs, users, quotas,
// delegation tokens, transactions, partition moves and the controller quorum. The command line, the web console and
// the REST proxy all use it. It speaks only Kafka's protocol, so it works with Apache Kafka as well as with Moldau.
// Some operations, such as [Client.ExplainGroups] and those on mirrors, need Moldau brokers.
//
// # Results and errors
//
// Each operation is a method of [Client]. The JSON form of the result types is what `moldau ... -o json` prints and
// what the console serves, so the JSON field names are a public interface.
//
// The methods return errors of type [*Error], which has a kind for errors.Is and a hint for the user. Messages and
// hints may name moldau commands and their flags. If a request names several items, the operation tries all of them.
// When some fail, it returns its result together with an error of kind [ErrPartial]. After any other error the result
// is nil.
//
// # Confirmation and progress
//
// The package never prompts or prints. A destructive operation has two steps, such as [Client.PlanDeleteTopics] and
// [Client.DeleteTopics], so that the caller can show the [Plan] and obtain confirmation in between. Most other changes
// have a DryRun field in their request. Operations that wait report progress through [Options].
//
// # Consistency
//
// Operations do not use the metadata cache of the Kafka client, which may be shared and outdated. Most changes also
// wait until the brokers have learned of them, so that the next operation sees their effect.
//
// In Apache Kafka: Admin, and the logic of the tools in org.apache.kafka.tools.
package admin
