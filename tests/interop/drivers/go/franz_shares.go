package main

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// shared is what requests to members of share groups have in addition. See queues.py, class Member.
type shared struct {
	Explicit bool  `json:"explicit"`
	Strict   bool  `json:"strict"`
	Waits    bool  `json:"waits"`
	Verdicts []int `json:"verdicts"`
}

type shareMember struct {
	client   *kgo.Client
	explicit bool
	held     []*kgo.Record
	lock     sync.Mutex
	// outcomes has what brokers said to acknowledgements since the last poll or commit, by partition.
	outcomes map[int32]string
}

// shareMembers are there by the names that requests give them.
var shareMembers = map[string]*shareMember{}

func (f franz) share(ctx context.Context, r request) (any, error) {
	done := map[string]any{}
	m := shareMembers[r.Name]
	switch r.Op {
	case "subscribe":
		return done, f.subscribe(r)
	case "poll":
		return m.poll(ctx, time.Duration(r.TimeoutMs)*time.Millisecond)
	case "acknowledge":
		for at, verdict := range r.Verdicts {
			m.held[at].Ack(kgo.AckStatus(verdict))
		}
	case "commit":
		return m.commit(ctx, r)
	case "quit":
		m.client.Close()
		delete(shareMembers, r.Name)
	}
	return done, nil
}

func (f franz) subscribe(r request) (err error) {
	m := &shareMember{outcomes: map[int32]string{}, explicit: r.Explicit}
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(f.bootstrap, ",")...), kgo.ClientID(r.Name), kgo.ShareGroup(r.Group), kgo.ConsumeTopics(r.Topic),
		kgo.ShareMaxRecords(int32(r.Count)), kgo.ShareAckCallback(m.note), kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.MetadataMinAge(250 * time.Millisecond),
	}
	if r.Strict {
		options = append(options, kgo.ShareMaxRecordsStrict())
	}
	m.client, err = kgo.NewClient(options...)
	shareMembers[r.Name] = m
	return err
}

func (m *shareMember) note(_ *kgo.Client, results kgo.ShareAckResults) {
	m.lock.Lock()
	defer m.lock.Unlock()
	for _, result := range results {
		said := ""
		if result.Err != nil {
			said = result.Err.Error()
		}
		m.outcomes[result.Partition] += said
	}
}

func (m *shareMember) takeOutcomes() map[int32]string {
	m.lock.Lock()
	defer m.lock.Unlock()
	taken := m.outcomes
	m.outcomes = map[int32]string{}
	return taken
}

func (m *shareMember) poll(ctx context.Context, timeout time.Duration) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	fetches := m.client.PollFetches(ctx)
	m.held = fetches.Records()
	m.takeOutcomes()
	// The next poll accepts what this one returned, so an error must not hide records.
	if err := fetches.Err(); len(m.held) == 0 && err != nil && !errors.Is(err, context.DeadlineExceeded) {
		return nil, err
	}
	records := [][]any{}
	for _, r := range m.held {
		records = append(records, []any{r.Partition, r.Offset, r.DeliveryCount(), string(r.Value)})
	}
	return map[string]any{"records": records}, nil
}

func (m *shareMember) commit(ctx context.Context, r request) (any, error) {
	if !m.explicit {
		m.client.MarkAcks(kgo.AckAccept)
	}
	if !r.Waits {
		return map[string]any{"outcomes": map[int32]string{}}, nil
	}
	err := m.client.FlushAcks(ctx)
	return map[string]any{"outcomes": m.takeOutcomes()}, err
}
