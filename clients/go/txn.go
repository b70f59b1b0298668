package shardkv

import (
	"context"

	"shardkv/kvpb"
)

// A Cmp is a check of a transaction.
type Cmp struct {
	key       string
	condition Condition
}

// Compare checks a key.
func Compare(key string, condition Condition) Cmp { return Cmp{key, condition} }

// A Txn checks conditions and runs operations, all as one step. Its keys must share a shard: give them the same {tag}.
type Txn struct {
	ctx             context.Context
	client          *Client
	checks          []Cmp
	then, otherwise []Op
}

// TxnResult is the answer to a transaction.
type TxnResult struct {
	Succeeded bool     // All checks held, so Then ran. Otherwise Else ran.
	Version   uint64   // The version of all that the transaction wrote.
	Results   []Result // One for each operation that ran.
}

// Txn begins to build a transaction.
func (c *Client) Txn(ctx context.Context) *Txn { return &Txn{ctx: ctx, client: c} }

// If adds checks.
func (t *Txn) If(checks ...Cmp) *Txn {
	t.checks = append(t.checks, checks...)
	return t
}

// Then adds operations that run if all checks hold.
func (t *Txn) Then(ops ...Op) *Txn {
	t.then = append(t.then, ops...)
	return t
}

// Else adds operations that run if a check fails.
func (t *Txn) Else(ops ...Op) *Txn {
	t.otherwise = append(t.otherwise, ops...)
	return t
}

// Commit runs the transaction. A failed check is no error: see TxnResult.Succeeded. If an operation's own condition or
// limit refuses it, nothing is written, and the error is [ErrConditionFailed] with Error.Step.
func (t *Txn) Commit() (result TxnResult, err error) {
	request := &kvpb.TransactRequest{}
	for _, check := range t.checks {
		encoded := &kvpb.TransactRequest_Check{Key: []byte(check.key), Condition: check.condition.test}
		request.Checks = append(request.Checks, encoded)
	}
	if request.Then, err = encodeAll(t.then); err != nil {
		return result, err
	}
	if request.Otherwise, err = encodeAll(t.otherwise); err != nil {
		return result, err
	}
	response, err := invoke(t.ctx, t.client, kvpb.KvClient.Transact, request)
	if err != nil {
		return result, err
	}
	result = TxnResult{Succeeded: !response.ConditionFailed, Version: response.Version}
	for _, step := range response.Results {
		result.Results = append(result.Results, resultOf(step))
	}
	return result, nil
}

func encodeAll(ops []Op) (operations []*operation, err error) {
	operations = make([]*operation, len(ops))
	for index, op := range ops {
		if operations[index], err = op.encode(); err != nil {
			return nil, err
		}
	}
	return operations, nil
}
