// Command clientgo loads an API server with client-go, and prints the seconds that the work took.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
)

var (
	server  = flag.String("server", "", "the server's URL")
	pki     = flag.String("pki", "", "the directory of ca.crt, admin.crt and admin.key")
	media   = flag.String("media", "application/json", "the accepted media types; requests use the first")
	task    = flag.String("task", "", "create, get, or watch with the collections' paths as arguments")
	prefix  = flag.String("prefix", "", "the start of the ConfigMaps' names")
	count   = flag.Int("count", 0, "the number of creates or gets")
	workers = flag.Int("workers", 16, "the number of creates or gets in flight")
	hold    = flag.Bool("hold", false, "keep the watches open until the standard input ends")
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect() *kubernetes.Clientset {
	client, err := kubernetes.NewForConfig(&rest.Config{
		Host:          *server,
		QPS:           -1,
		ContentConfig: rest.ContentConfig{ContentType: strings.Split(*media, ",")[0], AcceptContentTypes: *media},
		TLSClientConfig: rest.TLSClientConfig{
			CAFile:   *pki + "/ca.crt",
			CertFile: *pki + "/admin.crt",
			KeyFile:  *pki + "/admin.key",
		},
		WarningHandler: rest.NoWarnings{},
	})
	check(err)
	return client
}

// forEachName calls work for every ConfigMap's name, in several workers.
func forEachName(work func(name string) error) {
	var next atomic.Int64
	var group sync.WaitGroup
	for range *workers {
		group.Go(func() {
			for number := next.Add(1); number <= int64(*count); number = next.Add(1) {
				check(work(fmt.Sprintf("%s-%d", *prefix, number)))
			}
		})
	}
	group.Wait()
}

// listAndWatch does for all collections what an informer does when it starts.
func listAndWatch(ctx context.Context, client rest.Interface, paths []string) {
	var group sync.WaitGroup
	starting := make(chan struct{}, 32) // a thousand TLS handshakes at once would time out
	for _, path := range paths {
		starting <- struct{}{}
		group.Go(func() {
			defer func() { <-starting }()
			body, err := client.Get().AbsPath(path).Param("limit", "500").Param("resourceVersion", "0").DoRaw(ctx)
			check(err)
			list, _, err := scheme.Codecs.UniversalDeserializer().Decode(body, nil, nil)
			check(err)
			metadata, err := meta.ListAccessor(list)
			check(err)
			request := client.Get().AbsPath(path).Param("watch", "true")
			_, err = request.Param("resourceVersion", metadata.GetResourceVersion()).Watch(ctx)
			check(err)
		})
	}
	group.Wait()
}

func main() {
	flag.Parse()
	ctx := context.Background()
	client := connect()
	configMaps := client.CoreV1().ConfigMaps("default")
	began := time.Now()
	// The first request opens the connection that all others share.
	check(client.CoreV1().RESTClient().Get().AbsPath("/version").SetHeader("Accept", "application/json").Do(ctx).Error())
	switch *task {
	case "create":
		data := map[string]string{"key": strings.Repeat("v", 180)}
		forEachName(func(name string) error {
			metadata := metav1.ObjectMeta{Name: name, Labels: map[string]string{"app": "bench"}}
			_, err := configMaps.Create(ctx, &corev1.ConfigMap{ObjectMeta: metadata, Data: data}, metav1.CreateOptions{})
			return err
		})
	case "get":
		forEachName(func(name string) error {
			_, err := configMaps.Get(ctx, name, metav1.GetOptions{})
			return err
		})
	case "watch":
		listAndWatch(ctx, client.CoreV1().RESTClient(), flag.Args())
	default:
		log.Fatalf("unknown task %q", *task)
	}
	fmt.Println(time.Since(began).Seconds())
	if *hold {
		_, _ = os.Stdin.Read(make([]byte, 1))
	}
}
