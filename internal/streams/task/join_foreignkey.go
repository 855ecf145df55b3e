package task

import (
	"bytes"
	"slices"

	"moldau.dev/moldau/internal/streams/plan"
)

// ForeignKeyJoin describes a join of each row of the left table with the row of the right table that it refers to.
type ForeignKeyJoin struct {
	// Name is the name of the store of the result, and the prefix of the names of two more stores and two topics.
	Name string
	// Kind is InnerJoin or LeftJoin.
	Kind JoinKind
	// ForeignKey returns the key in the right table for a left row, or nil if the row refers to none.
	ForeignKey Mapper
	// Left and Right must encode keys like the topics of the two tables, because the bytes select the partition.
	Left, Right, Result Codecs
	// Join receives the key of the left row.
	Join Joiner
}

// JoinForeignKey adds a table that has the keys of the left table. The two tables may have different partition counts.
//
// The rows to join are in different tasks, so the join has three operators:
//
//  1. Subscribe runs with the left table. For each change, it sends a subscription to the task that owns the foreign
//     key, and cancels the previous one. It keeps the foreign key and a hash of the row in the store NAME-references.
//  2. Respond runs with the right table. It keeps the subscriptions in the store NAME-subscribers. It sends the right
//     row and the subscription's hash back when a subscription arrives, and whenever the right row changes.
//  3. JoinForeignKey runs with the left table. It drops a response whose hash is not the stored one, because the
//     response to a later subscription will follow. It joins any other response with the left row.
//
// The hash is stored instead of being computed again for each response. A second encoding of a row can differ from the
// first, for example if it has a Protobuf map or if a new version of the program has added a field.
//
// A left row subscribes only when it is written. If the join is added to a table that already has rows, those rows have
// no result until their next change. To include them, write them to the left topic again, or reset the application.
//
// Differs from Kafka: a foreign-key join in package streams has its own topics and stores for subscriptions. If a Kafka
// Streams application is continued in Go, or the reverse, the stored results are kept, but a change of the right table
// reaches a left row only after that row has been written again. Let the application catch up before you stop it, and
// write the left table's rows again after the handover.
//
// Differs from Kafka: an inner foreign-key join in package streams always deletes a result whose right row is gone.
// Kafka Streams can keep such a result if the left row changes again while the deletion is in an internal topic.
//
// Differs from Kafka: a foreign-key join in package streams joins a right row whose value is encoded as zero bytes,
// such as an empty string. Kafka Streams treats that row as deleted.
//
// In Apache Kafka: KTableImpl.doJoinOnForeignKey, package foreignkeyjoin, KIP-213.
func (b *Builder) JoinForeignKey(left, right *Node, j ForeignKeyJoin) *Node {
	b.requireTables("JoinForeignKey", left, right)
	for _, source := range slices.Concat(left.sources(), right.sources()) {
		if source.source.TrustPartitioning {
			b.Errorf("JoinForeignKey %s finds rows by the murmur2 hash of their keys, so it cannot read topic %s with "+
				"TrustPartitioning; repartition the topic in the topology instead", j.Name, source.Topic.Name)
		}
	}
	left.requireOld()
	subscriptions, responses := j.Name+"-subscriptions", j.Name+"-responses"
	shared := &foreignKeyJoin{
		ForeignKeyJoin:    j,
		subscriptionTopic: plan.RepartitionTopic(b.application, subscriptions),
		responseTopic:     plan.RepartitionTopic(b.application, responses),
	}
	byLeftKey := Codecs{encodedKeyCodec(j.Left.Key.Format()), joinMessageCodec{}}
	byRightKey := Codecs{encodedKeyCodec(j.Right.Key.Format()), joinMessageCodec{}}

	references := b.newStore(j.Name+"-references", plan.InternalStore, joinMessageLayout{}, byLeftKey)
	subscribe := b.addKeyed("Subscribe", j.Name, []*Node{left}, references)
	subscribe.open = func(s *step) processor { return &subscriber{shared, s, s.keyValues(references)} }

	byBothKeys := Codecs{encodedKeyCodec(j.Right.Key.Format() + " and " + j.Left.Key.Format()), joinMessageCodec{}}
	subscribers := b.newStore(j.Name+"-subscribers", plan.InternalStore, joinMessageLayout{}, byBothKeys)
	received := b.Repartition(subscribe, subscriptions, 0, byRightKey)
	respond := b.addKeyed("Respond", j.Name, []*Node{received, right}, subscribers)
	respond.open = func(s *step) processor { return &responder{shared, s, s.inputTable(1), s.keyValues(subscribers)} }

	// The input from Subscribe puts the responses into the tasks of the left table.
	inputs := []*Node{b.Repartition(respond, responses, 0, byLeftKey), subscribe}
	n := b.addStoredTable("JoinForeignKey", j.Name, j.Result, func(t storedTable) processor {
		subscribeStep := t.step.inputs[1]
		return &responseJoin{t, shared, subscribeStep.inputTable(0), subscribeStep.processor.(*subscriber)}
	}, inputs...)
	b.describeOneSidedJoin(n, j.Kind)
	n.onlyReadsLast = true
	return n
}

// foreignKeyJoin is what the three operators of a join share. It is immutable.
type foreignKeyJoin struct {
	ForeignKeyJoin
	// Left keys and right values are encoded as fields of responseTopic, and the other two as fields of
	// subscriptionTopic. A schema registry therefore sees one type in each subject.
	subscriptionTopic, responseTopic string
}

// subscriber is the operator Subscribe.
type subscriber struct {
	*foreignKeyJoin
	step *step
	// references has an entry for each left row that can have a result. Its payload is the foreign key.
	references *keyValues
}

func (s *subscriber) process(_ int, r Record) error {
	if r.Value == nil && r.Old == nil {
		return nil
	}
	key, err := encode(nil, s.Left.Key, Field{s.responseTopic, true}, r.Key)
	if err != nil {
		return err
	}
	previous, err := s.reference(key)
	if err != nil {
		return err
	}
	// The old reference is also deleted after an error or a panic. Otherwise its subscription would pair the new row
	// with a right row that it may no longer refer to.
	replaced := false
	defer func() {
		if !replaced {
			s.references.bytes.Delete(key)
		}
	}()
	current, err := s.newReference(r)
	if err != nil {
		return err
	}
	// The store changes first, because with SingleTask the response arrives before subscribe returns.
	if current.hash == (rowHash{}) {
		s.references.bytes.Delete(key)
	} else if err := s.references.put(key, stamped{current, r.Timestamp}); err != nil {
		return err
	}
	replaced = true
	s.subscribe(r, key, previous.payload, current)
	return nil
}

// reference returns the stored reference of a left row, or the zero value.
func (s *subscriber) reference(key []byte) (joinMessage, error) {
	entry, err := s.references.get(key)
	reference, _ := entry.value.(joinMessage)
	return reference, err
}

// newReference returns the hash and the foreign key of a row, or the zero value if the row cannot have a result.
func (s *subscriber) newReference(r Record) (reference joinMessage, err error) {
	if r.Value == nil {
		return joinMessage{}, nil
	}
	foreignKey, err := s.ForeignKey(r.withValue(r.Value))
	switch {
	case err != nil:
		return joinMessage{}, err
	case foreignKey != nil:
		if reference.payload, err = encode(nil, s.Right.Key, Field{s.subscriptionTopic, true}, foreignKey); err != nil {
			return joinMessage{}, err
		}
	case s.Kind == InnerJoin:
		return joinMessage{}, s.step.drop(NullForeignKey)
	}
	value, err := encode(nil, s.Left.Value, Field{s.subscriptionTopic, false}, r.Value)
	reference.hash = hashRow(value)
	return reference, err
}

// subscribe sends the messages that move a row's subscription from the foreign key previous, which may be nil, to the
// current one. Exactly one of them has a response. A message without a foreign key goes to any task.
func (s *subscriber) subscribe(r Record, key, previous []byte, current joinMessage) {
	send := func(foreignKey []byte, action joinAction) {
		r.Key = nil
		if foreignKey != nil {
			r.Key = foreignKey
		}
		s.step.forward(r.withValue(joinMessage{action, current.hash, key}))
	}
	moved := previous != nil && (current.payload == nil || !bytes.Equal(previous, current.payload))
	switch {
	case moved && s.Kind == InnerJoin && current.payload == nil:
		send(previous, unsubscribeAndRespond)
	case moved:
		send(previous, unsubscribe)
		send(current.payload, subscribeAndRespond)
	case s.Kind == InnerJoin:
		send(current.payload, subscribeQuietly)
	default:
		send(current.payload, subscribeAndRespond)
	}
}

// responder is the operator Respond.
type responder struct {
	*foreignKeyJoin
	step  *step
	right table
	// subscribers has the keys of subscriberPrefix followed by a left key. Its values have only a hash.
	subscribers *keyValues
}

func (p *responder) process(port int, r Record) error {
	if port == 1 {
		return p.notifySubscribers(r)
	}
	request, ok := r.Value.(joinMessage)
	if !ok {
		return p.step.drop(NullValue)
	}
	var row stamped
	if foreignKey, ok := r.Key.([]byte); ok {
		entry := stamped{joinMessage{hash: request.hash}, r.Timestamp}
		if request.action == unsubscribe || request.action == unsubscribeAndRespond {
			entry.value = nil
		}
		err := p.subscribers.put(append(subscriberPrefix(foreignKey), request.payload...), entry)
		if err != nil || request.action == unsubscribe {
			return err
		}
		key, err := decode(p.Right.Key, Field{p.subscriptionTopic, true}, foreignKey)
		if err != nil {
			return err
		}
		if row, err = p.right.get(key); err != nil {
			return err
		}
	}
	value, err := p.encodeRight(row.value)
	if err != nil {
		return err
	}
	r.Key = request.payload
	r.Timestamp = max(r.Timestamp, row.timestamp)
	p.step.forward(r.withValue(joinMessage{request.action, request.hash, value}))
	return nil
}

// subscribersPerScan limits the memory for a right row with many subscribers. A scan must end before a forward.
const subscribersPerScan = 256

// notifySubscribers sends a changed right row to its subscribers, in the order of their encoded keys.
func (p *responder) notifySubscribers(r Record) error {
	foreignKey, err := encode(nil, p.Right.Key, Field{p.subscriptionTopic, true}, r.Key)
	if err != nil {
		return err
	}
	prefix := subscriberPrefix(foreignKey)
	var value []byte
	for start, end := prefix, endOfPrefix(prefix); ; {
		keys, hashes, err := p.scan(start, end)
		if len(keys) == 0 || err != nil {
			return err
		}
		if value == nil {
			if value, err = p.encodeRight(r.Value); err != nil {
				return err
			}
		}
		for i, key := range keys {
			out := r.withValue(joinMessage{subscribeAndRespond, hashes[i], value})
			out.Key = key[len(prefix):]
			p.step.forward(out)
		}
		if len(keys) < subscribersPerScan {
			return nil
		}
		start = append(keys[len(keys)-1], 0)
	}
}

// scan returns the first subscriptions in a range of the store.
func (p *responder) scan(start, end []byte) (keys [][]byte, hashes []rowHash, err error) {
	for key, value := range p.subscribers.bytes.Scan(start, end) {
		subscription, err := parseJoinMessage(value[timestampSize:])
		if err != nil {
			return nil, nil, err
		}
		keys = append(keys, slices.Clone(key))
		hashes = append(hashes, subscription.hash)
		if len(keys) == subscribersPerScan {
			break
		}
	}
	return keys, hashes, nil
}

func (p *responder) encodeRight(value any) ([]byte, error) {
	if value == nil {
		return nil, nil
	}
	return encode(nil, p.Right.Value, Field{p.responseTopic, false}, value)
}

// responseJoin is the operator JoinForeignKey.
type responseJoin struct {
	storedTable
	*foreignKeyJoin
	left       table
	subscriber *subscriber
}

func (j *responseJoin) process(port int, r Record) error {
	if port != 0 {
		return nil
	}
	key, hasKey := r.Key.([]byte)
	response, hasValue := r.Value.(joinMessage)
	switch {
	case !hasKey:
		return j.step.drop(NullKey)
	case !hasValue:
		return j.step.drop(NullValue)
	}
	reference, err := j.subscriber.reference(key)
	if err != nil {
		return err
	}
	if reference.hash != response.hash {
		return j.step.drop(Overtaken)
	}
	if r.Key, err = decode(j.Left.Key, Field{j.responseTopic, true}, key); err != nil {
		return err
	}
	if j.Kind == InnerJoin && response.hash != (rowHash{}) && response.payload == nil {
		j.step.reportUnjoinedRow()
	}
	if response.action == subscribeQuietly && response.payload == nil {
		if result, err := j.get(r.Key); result.value == nil || err != nil {
			return err
		}
	}
	if r.Value, err = j.result(r.Key, response); err != nil {
		return err
	}
	return j.update(r, noTime)
}

func (j *responseJoin) result(key any, response joinMessage) (any, error) {
	if response.hash == (rowHash{}) {
		return nil, nil
	}
	left, err := j.left.get(key)
	if err != nil {
		return nil, err
	}
	right, err := decode(j.Right.Value, Field{j.responseTopic, false}, response.payload)
	if err != nil || !j.Kind.hasResult(left.value, right) {
		return nil, err
	}
	return j.Join(key, left.value, right)
}
