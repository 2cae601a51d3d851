// Calls the member at the given address with stubs that the test generates into ./etcdpb.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"kvstore/interop/stubs/etcdpb"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	connection := must(grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials())))
	defer connection.Close()

	key := []byte("language")
	put := must(etcdpb.NewKVClient(connection).Put(ctx, &etcdpb.PutRequest{Key: key, Value: []byte("Go")}))

	watch := must(etcdpb.NewWatchClient(connection).Watch(ctx))
	create := &etcdpb.WatchCreateRequest{Key: key, StartRevision: put.Header.Revision}
	must(0, watch.Send(&etcdpb.WatchRequest{RequestUnion: &etcdpb.WatchRequest_CreateRequest{CreateRequest: create}}))
	must(watch.Recv())
	fmt.Printf("watched: %s\n", must(watch.Recv()).Events[0].Kv.Value)

	lease := must(etcdpb.NewLeaseClient(connection).LeaseGrant(ctx, &etcdpb.LeaseGrantRequest{TTL: 60, ID: 255}))
	lock := must(etcdpb.NewLockClient(connection).Lock(ctx, &etcdpb.LockRequest{Name: []byte("lock"), Lease: lease.ID}))
	fmt.Printf("locked: %s\n", lock.Key)
	campaign := &etcdpb.CampaignRequest{Name: []byte("election"), Lease: lease.ID}
	fmt.Printf("elected: %s\n", must(etcdpb.NewElectionClient(connection).Campaign(ctx, campaign)).Leader.Key)

	times := &etcdpb.TimesRequest{Revisions: []int64{put.Header.Revision}}
	fmt.Printf("times: %d\n", len(must(etcdpb.NewRevisionsClient(connection).Times(ctx, times)).Revisions))
}
