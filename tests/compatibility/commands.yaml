steer: {does: group}
steer --as: {takes: text}
steer --as-group: {takes: text, repeatable: true}
steer --as-uid: {takes: text}
steer --certificate-authority: {takes: text}
steer --client-certificate: {takes: text}
steer --client-key: {takes: text}
steer --cluster: {takes: text}
steer --config: {takes: path}
steer --context: {takes: text}
steer --insecure-skip-tls-verify: {takes: nothing}
steer --kubeconfig: {takes: file}
steer --namespace: {takes: text}
steer --request-timeout: {takes: duration, default: '30'}
steer --server: {takes: text}
steer --tls-server-name: {takes: text}
steer --token: {takes: text}
steer --user: {takes: text}
steer --warnings-as-errors: {takes: nothing}
steer -n: {takes: text}
steer -s: {takes: text}
steer annotate: {does: command}
steer annotate --all: {takes: nothing}
steer annotate --all-namespaces: {takes: nothing}
steer annotate --allow-missing-template-keys: {takes: nothing, default: true}
steer annotate --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer annotate --field-manager: {takes: text, default: steer-annotation}
steer annotate --field-selector: {takes: text}
steer annotate --filename: {takes: text, repeatable: true}
steer annotate --kustomize: {takes: text}
steer annotate --list: {takes: nothing}
steer annotate --local: {takes: nothing}
steer annotate --no-allow-missing-template-keys: {takes: nothing, default: true}
steer annotate --output: {takes: form}
steer annotate --overwrite: {takes: nothing}
steer annotate --recursive: {takes: nothing}
steer annotate --resource-version: {takes: text}
steer annotate --selector: {takes: text}
steer annotate --show-managed-fields: {takes: nothing}
steer annotate --template: {takes: text}
steer annotate -A: {takes: nothing}
steer annotate -R: {takes: nothing}
steer annotate -f: {takes: text, repeatable: true}
steer annotate -k: {takes: text}
steer annotate -l: {takes: text}
steer annotate -o: {takes: form}
steer annotate <1>: {takes: text, values: -1}
steer api-resources: {does: command}
steer api-resources --api-group: {takes: text}
steer api-resources --categories: {takes: text, repeatable: true}
steer api-resources --namespaced: {takes: boolean}
steer api-resources --no-headers: {takes: nothing}
steer api-resources --output: {takes: choice, choices: [json, yaml, name, wide]}
steer api-resources --sort-by: {takes: choice, choices: [name, kind]}
steer api-resources --verbs: {takes: text, repeatable: true}
steer api-resources -o: {takes: choice, choices: [json, yaml, name, wide]}
steer api-versions: {does: command}
steer apply: {does: group}
steer apply --allow-missing-template-keys: {takes: nothing, default: true}
steer apply --cascade: {takes: text, default: background}
steer apply --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer apply --field-manager: {takes: text, default: steer}
steer apply --filename: {takes: text, repeatable: true}
steer apply --force: {takes: nothing}
steer apply --force-conflicts: {takes: nothing}
steer apply --grace-period: {takes: duration}
steer apply --kustomize: {takes: text}
steer apply --no-allow-missing-template-keys: {takes: nothing, default: true}
steer apply --no-overwrite: {takes: nothing, default: true}
steer apply --output: {takes: form}
steer apply --overwrite: {takes: nothing, default: true}
steer apply --recursive: {takes: nothing}
steer apply --selector: {takes: text}
steer apply --server-side: {takes: nothing}
steer apply --show-managed-fields: {takes: nothing}
steer apply --subresource: {takes: choice, choices: [status, scale]}
steer apply --template: {takes: text}
steer apply --timeout: {takes: duration}
steer apply --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer apply -R: {takes: nothing}
steer apply -f: {takes: text, repeatable: true}
steer apply -k: {takes: text}
steer apply -l: {takes: text}
steer apply -o: {takes: form}
steer apply edit-last-applied: {does: command}
steer apply edit-last-applied --allow-missing-template-keys: {takes: nothing, default: true}
steer apply edit-last-applied --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer apply edit-last-applied --field-manager: {takes: text, default: steer-apply}
steer apply edit-last-applied --filename: {takes: text, repeatable: true}
steer apply edit-last-applied --kustomize: {takes: text}
steer apply edit-last-applied --no-allow-missing-template-keys: {takes: nothing, default: true}
steer apply edit-last-applied --no-windows-line-endings: {takes: nothing}
steer apply edit-last-applied --output: {takes: form}
steer apply edit-last-applied --recursive: {takes: nothing}
steer apply edit-last-applied --show-managed-fields: {takes: nothing}
steer apply edit-last-applied --template: {takes: text}
steer apply edit-last-applied --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer apply edit-last-applied --windows-line-endings: {takes: nothing}
steer apply edit-last-applied -R: {takes: nothing}
steer apply edit-last-applied -f: {takes: text, repeatable: true}
steer apply edit-last-applied -k: {takes: text}
steer apply edit-last-applied -o: {takes: form}
steer apply edit-last-applied <1>: {takes: text, values: -1}
steer apply set-last-applied: {does: command}
steer apply set-last-applied --allow-missing-template-keys: {takes: nothing, default: true}
steer apply set-last-applied --create-annotation: {takes: nothing}
steer apply set-last-applied --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer apply set-last-applied --field-manager: {takes: text, default: steer-apply}
steer apply set-last-applied --filename: {takes: text, repeatable: true}
steer apply set-last-applied --kustomize: {takes: text}
steer apply set-last-applied --no-allow-missing-template-keys: {takes: nothing, default: true}
steer apply set-last-applied --output: {takes: form}
steer apply set-last-applied --recursive: {takes: nothing}
steer apply set-last-applied --show-managed-fields: {takes: nothing}
steer apply set-last-applied --template: {takes: text}
steer apply set-last-applied -R: {takes: nothing}
steer apply set-last-applied -f: {takes: text, repeatable: true}
steer apply set-last-applied -k: {takes: text}
steer apply set-last-applied -o: {takes: form}
steer apply view-last-applied: {does: command}
steer apply view-last-applied --all: {takes: nothing}
steer apply view-last-applied --filename: {takes: text, repeatable: true}
steer apply view-last-applied --kustomize: {takes: text}
steer apply view-last-applied --output: {takes: choice, choices: [json, yaml], default: yaml}
steer apply view-last-applied --recursive: {takes: nothing}
steer apply view-last-applied --selector: {takes: text}
steer apply view-last-applied -R: {takes: nothing}
steer apply view-last-applied -f: {takes: text, repeatable: true}
steer apply view-last-applied -k: {takes: text}
steer apply view-last-applied -l: {takes: text}
steer apply view-last-applied -o: {takes: choice, choices: [json, yaml], default: yaml}
steer apply view-last-applied <1>: {takes: text, values: -1}
steer attach: {does: command}
steer attach --container: {takes: text}
steer attach --pod-running-timeout: {takes: duration}
steer attach --quiet: {takes: nothing}
steer attach --stdin: {takes: nothing}
steer attach --tty: {takes: nothing}
steer attach -c: {takes: text}
steer attach -i: {takes: nothing}
steer attach -q: {takes: nothing}
steer attach -t: {takes: nothing}
steer attach <1>: {takes: text, values: -1, required: true}
steer auth: {does: group}
steer auth can-i: {does: command}
steer auth can-i --all-namespaces: {takes: nothing}
steer auth can-i --list: {takes: nothing}
steer auth can-i --no-headers: {takes: nothing}
steer auth can-i --quiet: {takes: nothing}
steer auth can-i --subresource: {takes: text}
steer auth can-i -A: {takes: nothing}
steer auth can-i -q: {takes: nothing}
steer auth can-i <1>: {takes: text}
steer auth can-i <2>: {takes: text}
steer auth can-i <3>: {takes: text}
steer auth whoami: {does: command}
steer auth whoami --allow-missing-template-keys: {takes: nothing, default: true}
steer auth whoami --no-allow-missing-template-keys: {takes: nothing, default: true}
steer auth whoami --output: {takes: form}
steer auth whoami --show-managed-fields: {takes: nothing}
steer auth whoami --template: {takes: text}
steer auth whoami -o: {takes: form}
steer autoscale: {does: command}
steer autoscale --allow-missing-template-keys: {takes: nothing, default: true}
steer autoscale --cpu: {takes: text}
steer autoscale --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer autoscale --field-manager: {takes: text, default: steer-autoscale}
steer autoscale --filename: {takes: text, repeatable: true}
steer autoscale --kustomize: {takes: text}
steer autoscale --max: {takes: integer range, required: true}
steer autoscale --memory: {takes: text}
steer autoscale --min: {takes: integer, default: -1}
steer autoscale --name: {takes: text}
steer autoscale --no-allow-missing-template-keys: {takes: nothing, default: true}
steer autoscale --output: {takes: form}
steer autoscale --recursive: {takes: nothing}
steer autoscale --save-config: {takes: nothing}
steer autoscale --show-managed-fields: {takes: nothing}
steer autoscale --template: {takes: text}
steer autoscale -R: {takes: nothing}
steer autoscale -f: {takes: text, repeatable: true}
steer autoscale -k: {takes: text}
steer autoscale -o: {takes: form}
steer autoscale <1>: {takes: text, values: -1}
steer backup: {does: group}
steer backup create: {does: command}
steer backup create --full: {takes: nothing}
steer backup create --max-freeze: {takes: duration, default: 5m}
steer backup create --output: {takes: choice, choices: [text, json, yaml], default: text}
steer backup create --password-file: {takes: file}
steer backup create --repo: {takes: text}
steer backup create --restic-flag: {takes: text, repeatable: true}
steer backup create -o: {takes: choice, choices: [text, json, yaml], default: text}
steer backup fetch: {does: command}
steer backup fetch --claim: {takes: text, required: true}
steer backup fetch --output: {takes: choice, choices: [text, json, yaml], default: text}
steer backup fetch --overwrite: {takes: nothing}
steer backup fetch --password-file: {takes: file}
steer backup fetch --path: {takes: text, required: true}
steer backup fetch --repo: {takes: text}
steer backup fetch --restic-flag: {takes: text, repeatable: true}
steer backup fetch --salvage: {takes: nothing}
steer backup fetch --to: {takes: directory, default: .}
steer backup fetch -o: {takes: choice, choices: [text, json, yaml], default: text}
steer backup fetch <1>: {takes: text, default: latest}
steer backup files: {does: command}
steer backup files --claim: {takes: text, required: true}
steer backup files --output: {takes: choice, choices: [text, json, yaml], default: text}
steer backup files --password-file: {takes: file}
steer backup files --path: {takes: text, default: .}
steer backup files --repo: {takes: text}
steer backup files --restic-flag: {takes: text, repeatable: true}
steer backup files -o: {takes: choice, choices: [text, json, yaml], default: text}
steer backup files <1>: {takes: text, default: latest}
steer backup list: {does: command}
steer backup list --output: {takes: choice, choices: [text, json, yaml], default: text}
steer backup list --password-file: {takes: file}
steer backup list --repo: {takes: text}
steer backup list --restic-flag: {takes: text, repeatable: true}
steer backup list -o: {takes: choice, choices: [text, json, yaml], default: text}
steer backup open: {does: command}
steer backup open --output: {takes: choice, choices: [text, json, yaml], default: text}
steer backup open -o: {takes: choice, choices: [text, json, yaml], default: text}
steer backup open <1>: {takes: text, required: true}
steer backup prune: {does: command}
steer backup prune --dry-run: {takes: nothing}
steer backup prune --keep: {takes: integer range}
steer backup prune --keep-daily: {takes: integer range}
steer backup prune --keep-deleted: {takes: duration, default: 720h}
steer backup prune --keep-monthly: {takes: integer range}
steer backup prune --keep-weekly: {takes: integer range}
steer backup prune --of-cluster: {takes: text, repeatable: true}
steer backup prune --output: {takes: choice, choices: [text, json, yaml], default: text}
steer backup prune --password-file: {takes: file}
steer backup prune --repo: {takes: text}
steer backup prune --restic-flag: {takes: text, repeatable: true}
steer backup prune -o: {takes: choice, choices: [text, json, yaml], default: text}
steer backup restore: {does: command}
steer backup restore --all: {takes: nothing}
steer backup restore --claim: {takes: text}
steer backup restore --control-plane: {takes: directory}
steer backup restore --into: {takes: text}
steer backup restore --keep-changes: {takes: nothing}
steer backup restore --output: {takes: choice, choices: [text, json, yaml], default: text}
steer backup restore --overwrite: {takes: nothing}
steer backup restore --password-file: {takes: file}
steer backup restore --repo: {takes: text}
steer backup restore --restic-flag: {takes: text, repeatable: true}
steer backup restore --salvage: {takes: nothing}
steer backup restore --to: {takes: text}
steer backup restore -o: {takes: choice, choices: [text, json, yaml], default: text}
steer backup restore <1>: {takes: text, default: latest}
steer backup schedule: {does: group}
steer backup schedule delete: {does: command}
steer backup schedule delete --output: {takes: choice, choices: [text, json, yaml], default: text}
steer backup schedule delete -o: {takes: choice, choices: [text, json, yaml], default: text}
steer backup schedule run: {does: command}
steer backup schedule run --no-wait: {takes: nothing, default: true}
steer backup schedule run --output: {takes: choice, choices: [text, json, yaml], default: text}
steer backup schedule run --wait: {takes: nothing, default: true}
steer backup schedule run -o: {takes: choice, choices: [text, json, yaml], default: text}
steer backup schedule set: {does: command}
steer backup schedule set --cacert: {takes: file}
steer backup schedule set --keep: {takes: integer range}
steer backup schedule set --keep-daily: {takes: integer range}
steer backup schedule set --keep-monthly: {takes: integer range}
steer backup schedule set --keep-weekly: {takes: integer range}
steer backup schedule set --max-duration: {takes: duration, default: 12h}
steer backup schedule set --max-freeze: {takes: duration, default: 5m}
steer backup schedule set --no-wait: {takes: nothing, default: true}
steer backup schedule set --output: {takes: choice, choices: [text, json, yaml], default: text}
steer backup schedule set --password-file: {takes: file}
steer backup schedule set --repo: {takes: text, required: true}
steer backup schedule set --ssh-key: {takes: file}
steer backup schedule set --ssh-known-hosts: {takes: file}
steer backup schedule set --time-zone: {takes: text, default: UTC}
steer backup schedule set --wait: {takes: nothing, default: true}
steer backup schedule set -o: {takes: choice, choices: [text, json, yaml], default: text}
steer backup schedule set <1>: {takes: text, required: true}
steer backup schedule status: {does: command}
steer backup schedule status --output: {takes: choice, choices: [text, json, yaml], default: text}
steer backup schedule status -o: {takes: choice, choices: [text, json, yaml], default: text}
steer backup verify: {does: command}
steer backup verify --output: {takes: choice, choices: [text, json, yaml], default: text}
steer backup verify --password-file: {takes: file}
steer backup verify --repo: {takes: text}
steer backup verify --restic-flag: {takes: text, repeatable: true}
steer backup verify -o: {takes: choice, choices: [text, json, yaml], default: text}
steer backup verify <1>: {takes: text, default: latest}
steer certificate: {does: group}
steer certificate approve: {does: command}
steer certificate approve --allow-missing-template-keys: {takes: nothing, default: true}
steer certificate approve --filename: {takes: text, repeatable: true}
steer certificate approve --kustomize: {takes: text}
steer certificate approve --no-allow-missing-template-keys: {takes: nothing, default: true}
steer certificate approve --output: {takes: form}
steer certificate approve --recursive: {takes: nothing}
steer certificate approve --show-managed-fields: {takes: nothing}
steer certificate approve --template: {takes: text}
steer certificate approve -R: {takes: nothing}
steer certificate approve -f: {takes: text, repeatable: true}
steer certificate approve -k: {takes: text}
steer certificate approve -o: {takes: form}
steer certificate approve <1>: {takes: text, values: -1}
steer certificate deny: {does: command}
steer certificate deny --allow-missing-template-keys: {takes: nothing, default: true}
steer certificate deny --filename: {takes: text, repeatable: true}
steer certificate deny --kustomize: {takes: text}
steer certificate deny --no-allow-missing-template-keys: {takes: nothing, default: true}
steer certificate deny --output: {takes: form}
steer certificate deny --recursive: {takes: nothing}
steer certificate deny --show-managed-fields: {takes: nothing}
steer certificate deny --template: {takes: text}
steer certificate deny -R: {takes: nothing}
steer certificate deny -f: {takes: text, repeatable: true}
steer certificate deny -k: {takes: text}
steer certificate deny -o: {takes: form}
steer certificate deny <1>: {takes: text, values: -1}
steer cluster: {does: group}
steer cluster add: {does: command}
steer cluster add --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster add -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster add <1>: {takes: text, required: true}
steer cluster add <2>: {takes: text, required: true}
steer cluster ca: {does: command}
steer cluster ca --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster ca --wait: {takes: duration}
steer cluster ca -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster components: {does: command}
steer cluster components --disable: {takes: text, repeatable: true}
steer cluster components --dry-run: {takes: nothing}
steer cluster components --enable: {takes: text, repeatable: true}
steer cluster components --hand-over: {takes: nothing}
steer cluster components --no-hand-over: {takes: nothing}
steer cluster components --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster components --yes: {takes: nothing}
steer cluster components -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster components -y: {takes: nothing}
steer cluster create: {does: command}
steer cluster create --control: {takes: choice, choices: ['1', '3', '5'], default: '1'}
steer cluster create --num-nodes: {takes: integer, default: 3}
steer cluster create --provider: {takes: text, default: netns}
steer cluster create <1>: {takes: text, required: true}
steer cluster delete: {does: command}
steer cluster delete --yes: {takes: nothing}
steer cluster delete -y: {takes: nothing}
steer cluster delete <1>: {takes: text, values: -1, required: true}
steer cluster describe: {does: command}
steer cluster describe --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster describe -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster describe <1>: {takes: text, required: true}
steer cluster enable-ipv6: {does: command}
steer cluster enable-ipv6 --cluster-cidr: {takes: text}
steer cluster enable-ipv6 --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster enable-ipv6 --service-cidr: {takes: text}
steer cluster enable-ipv6 --wait: {takes: duration, default: 2m}
steer cluster enable-ipv6 --yes: {takes: nothing}
steer cluster enable-ipv6 -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster enable-ipv6 -y: {takes: nothing}
steer cluster encryption: {does: command}
steer cluster encryption --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster encryption -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster init: {does: command}
steer cluster init --acme-ca-file: {takes: text}
steer cluster init --acme-directory: {takes: text}
steer cluster init --acme-email: {takes: text}
steer cluster init --address: {takes: text}
steer cluster init --agent: {takes: nothing}
steer cluster init --api-address: {takes: text}
steer cluster init --cluster-cidr: {takes: text}
steer cluster init --cluster-domain: {takes: text}
steer cluster init --cluster-name: {takes: text}
steer cluster init --control-flag: {takes: text, repeatable: true}
steer cluster init --disable: {takes: text, repeatable: true}
steer cluster init --encrypt-pod-traffic: {takes: nothing}
steer cluster init --ip-family: {takes: text}
steer cluster init --load-balancer-addresses: {takes: text}
steer cluster init --name: {takes: text}
steer cluster init --no-agent: {takes: nothing}
steer cluster init --no-encrypt-pod-traffic: {takes: nothing}
steer cluster init --node-external-ip: {takes: text}
steer cluster init --node-flag: {takes: text, repeatable: true}
steer cluster init --node-ipv6: {takes: text}
steer cluster init --node-label: {takes: text, repeatable: true}
steer cluster init --node-taint: {takes: text, repeatable: true}
steer cluster init --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster init --profile: {takes: text}
steer cluster init --provider-id: {takes: text}
steer cluster init --registry-mirror: {takes: text, repeatable: true}
steer cluster init --service-cidr: {takes: text}
steer cluster init --timeout: {takes: duration, default: 5m}
steer cluster init --tls-san: {takes: text, repeatable: true}
steer cluster init --unset: {takes: text, repeatable: true}
steer cluster init -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster join: {does: command}
steer cluster join --address: {takes: text}
steer cluster join --agent: {takes: nothing}
steer cluster join --control: {takes: nothing}
steer cluster join --control-flag: {takes: text, repeatable: true}
steer cluster join --name: {takes: text}
steer cluster join --no-agent: {takes: nothing}
steer cluster join --node-external-ip: {takes: text}
steer cluster join --node-flag: {takes: text, repeatable: true}
steer cluster join --node-ipv6: {takes: text}
steer cluster join --node-label: {takes: text, repeatable: true}
steer cluster join --node-taint: {takes: text, repeatable: true}
steer cluster join --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster join --provider-id: {takes: text}
steer cluster join --timeout: {takes: duration, default: 5m}
steer cluster join --tls-san: {takes: text, repeatable: true}
steer cluster join --token-file: {takes: file, default: '-'}
steer cluster join --unset: {takes: text, repeatable: true}
steer cluster join -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster join <1>: {takes: text, required: true}
steer cluster list: {does: command}
steer cluster list --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster list -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster members: {does: command}
steer cluster members --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster members -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster pod-range: {does: group}
steer cluster pod-range add: {does: command}
steer cluster pod-range add --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster pod-range add -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster pod-range add <1>: {takes: text, required: true}
steer cluster pod-range list: {does: command}
steer cluster pod-range list --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster pod-range list -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster pod-range remove: {does: command}
steer cluster pod-range remove --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster pod-range remove -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster pod-range remove <1>: {takes: text, required: true}
steer cluster promote: {does: command}
steer cluster promote --no-wait: {takes: nothing, default: true}
steer cluster promote --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster promote --timeout: {takes: duration, default: 10m}
steer cluster promote --wait: {takes: nothing, default: true}
steer cluster promote -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster promote <1>: {takes: text, required: true}
steer cluster reconnect: {does: command}
steer cluster reconnect --address: {takes: text}
steer cluster reconnect --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster reconnect --timeout: {takes: duration, default: 5m}
steer cluster reconnect -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster reconnect <1>: {takes: text, values: -1}
steer cluster recover: {does: command}
steer cluster recover --apply: {takes: nothing}
steer cluster recover --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster recover --timeout: {takes: duration, default: 5m}
steer cluster recover --yes: {takes: nothing}
steer cluster recover -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster recover -y: {takes: nothing}
steer cluster remove: {does: command}
steer cluster remove --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster remove -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster remove <1>: {takes: text, required: true}
steer cluster resize: {does: command}
steer cluster resize --delete-volumes: {takes: nothing}
steer cluster resize --num-nodes: {takes: integer, required: true}
steer cluster resize --yes: {takes: nothing}
steer cluster resize -y: {takes: nothing}
steer cluster resize <1>: {takes: text, required: true}
steer cluster restore: {does: command}
steer cluster restore --acme-ca-file: {takes: text}
steer cluster restore --acme-directory: {takes: text}
steer cluster restore --acme-email: {takes: text}
steer cluster restore --address: {takes: text}
steer cluster restore --agent: {takes: nothing}
steer cluster restore --api-address: {takes: text}
steer cluster restore --cluster-cidr: {takes: text}
steer cluster restore --cluster-domain: {takes: text}
steer cluster restore --control-flag: {takes: text, repeatable: true}
steer cluster restore --delete-missing-nodes: {takes: nothing}
steer cluster restore --disable: {takes: text, repeatable: true}
steer cluster restore --encrypt-pod-traffic: {takes: nothing}
steer cluster restore --ip-family: {takes: text}
steer cluster restore --load-balancer-addresses: {takes: text}
steer cluster restore --name: {takes: text}
steer cluster restore --no-agent: {takes: nothing}
steer cluster restore --no-encrypt-pod-traffic: {takes: nothing}
steer cluster restore --node-external-ip: {takes: text}
steer cluster restore --node-flag: {takes: text, repeatable: true}
steer cluster restore --node-ipv6: {takes: text}
steer cluster restore --node-label: {takes: text, repeatable: true}
steer cluster restore --node-taint: {takes: text, repeatable: true}
steer cluster restore --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster restore --password-file: {takes: file}
steer cluster restore --profile: {takes: text}
steer cluster restore --provider-id: {takes: text}
steer cluster restore --registry-mirror: {takes: text, repeatable: true}
steer cluster restore --repo: {takes: text}
steer cluster restore --restic-flag: {takes: text, repeatable: true}
steer cluster restore --service-cidr: {takes: text}
steer cluster restore --timeout: {takes: duration, default: 5m}
steer cluster restore --tls-san: {takes: text, repeatable: true}
steer cluster restore --unset: {takes: text, repeatable: true}
steer cluster restore --yes: {takes: nothing}
steer cluster restore -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster restore -y: {takes: nothing}
steer cluster restore <1>: {takes: text, default: latest}
steer cluster rotate-encryption: {does: command}
steer cluster rotate-encryption --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster rotate-encryption --timeout: {takes: duration, default: 5m}
steer cluster rotate-encryption -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster snapshot: {does: group}
steer cluster snapshot restore: {does: command}
steer cluster snapshot restore --data-dir: {takes: text, required: true}
steer cluster snapshot restore --initial-cluster: {takes: text, required: true}
steer cluster snapshot restore --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster snapshot restore -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster snapshot restore <1>: {takes: file, required: true}
steer cluster snapshot save: {does: command}
steer cluster snapshot save --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster snapshot save -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster snapshot save <1>: {takes: file, required: true}
steer cluster snapshot verify: {does: command}
steer cluster snapshot verify --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster snapshot verify -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster snapshot verify <1>: {takes: file, required: true}
steer cluster start: {does: command}
steer cluster start --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster start -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster start <1>: {takes: text, required: true}
steer cluster status: {does: command}
steer cluster status --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster status -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster stop: {does: command}
steer cluster stop --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster stop -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster stop <1>: {takes: text, required: true}
steer cluster transfer-leader: {does: command}
steer cluster transfer-leader --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster transfer-leader -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster transfer-leader <1>: {takes: text, required: true}
steer cluster uninstall: {does: command}
steer cluster uninstall --delete-volumes: {takes: nothing}
steer cluster uninstall --force: {takes: nothing}
steer cluster uninstall --keep-volumes: {takes: nothing}
steer cluster uninstall --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster uninstall --timeout: {takes: duration, default: 5m}
steer cluster uninstall --yes: {takes: nothing}
steer cluster uninstall -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster uninstall -y: {takes: nothing}
steer cluster upgrade: {does: command}
steer cluster upgrade --dry-run: {takes: nothing}
steer cluster upgrade --ignore-check: {takes: text, repeatable: true}
steer cluster upgrade --output: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster upgrade --rollback: {takes: nothing}
steer cluster upgrade --ssh: {takes: text}
steer cluster upgrade --timeout: {takes: duration, default: 5m}
steer cluster upgrade -o: {takes: choice, choices: [text, json, yaml], default: text}
steer cluster upgrade <1>: {takes: file}
steer cluster-info: {does: command}
steer completion: {does: command}
steer completion <1>: {takes: choice, choices: [bash, zsh, fish], required: true}
steer compose: {does: group}
steer compose --env-file: {takes: path, repeatable: true}
steer compose --file: {takes: path, repeatable: true}
steer compose --profile: {takes: text, repeatable: true}
steer compose --project-name: {takes: text}
steer compose -f: {takes: path, repeatable: true}
steer compose -p: {takes: text}
steer compose build: {does: command}
steer compose build --allow-unsupported: {takes: nothing}
steer compose build --no-cache: {takes: nothing}
steer compose build --output: {takes: choice, choices: [text, json, yaml], default: text}
steer compose build --pull: {takes: nothing}
steer compose build -o: {takes: choice, choices: [text, json, yaml], default: text}
steer compose build <1>: {takes: text, values: -1}
steer compose config: {does: command}
steer compose config --output: {takes: choice, choices: [text, json, yaml], default: text}
steer compose config --quiet: {takes: nothing}
steer compose config --services: {takes: nothing}
steer compose config -o: {takes: choice, choices: [text, json, yaml], default: text}
steer compose config -q: {takes: nothing}
steer compose convert: {does: command}
steer compose convert --for: {takes: choice, choices: [lab, machines]}
steer compose convert --output: {takes: choice, choices: [text, json, yaml], default: text}
steer compose convert -o: {takes: choice, choices: [text, json, yaml], default: text}
steer compose cp: {does: command}
steer compose cp --archive: {takes: nothing}
steer compose cp --index: {takes: integer range}
steer compose cp --output: {takes: choice, choices: [text, json, yaml], default: text}
steer compose cp -a: {takes: nothing}
steer compose cp -o: {takes: choice, choices: [text, json, yaml], default: text}
steer compose cp <1>: {takes: text, required: true}
steer compose cp <2>: {takes: text, required: true}
steer compose down: {does: command}
steer compose down --remove-orphans: {takes: nothing}
steer compose down --timeout: {takes: duration}
steer compose down --volumes: {takes: nothing}
steer compose down -t: {takes: duration}
steer compose down -v: {takes: nothing}
steer compose down <1>: {takes: text, values: -1}
steer compose exec: {does: command}
steer compose exec --env: {takes: text, repeatable: true}
steer compose exec --index: {takes: integer range}
steer compose exec --interactive: {takes: nothing, default: true}
steer compose exec --no-TTY: {takes: nothing}
steer compose exec --no-interactive: {takes: nothing, default: true}
steer compose exec --no-tty: {takes: nothing}
steer compose exec --tty: {takes: nothing}
steer compose exec --user: {takes: text}
steer compose exec --workdir: {takes: text}
steer compose exec -T: {takes: nothing}
steer compose exec -e: {takes: text, repeatable: true}
steer compose exec -i: {takes: nothing, default: true}
steer compose exec -t: {takes: nothing}
steer compose exec -u: {takes: text}
steer compose exec -w: {takes: text}
steer compose exec <1>: {takes: text, required: true}
steer compose exec <2>: {takes: text, values: -1, required: true}
steer compose images: {does: command}
steer compose images --format: {takes: choice, choices: [text, table, json, yaml], default: text}
steer compose images --output: {takes: choice, choices: [text, table, json, yaml], default: text}
steer compose images --quiet: {takes: nothing}
steer compose images -o: {takes: choice, choices: [text, table, json, yaml], default: text}
steer compose images -q: {takes: nothing}
steer compose images <1>: {takes: text, values: -1}
steer compose kill: {does: command}
steer compose kill --signal: {takes: text, default: SIGKILL}
steer compose kill -s: {takes: text, default: SIGKILL}
steer compose kill <1>: {takes: text, values: -1}
steer compose logs: {does: command}
steer compose logs --follow: {takes: nothing}
steer compose logs --no-color: {takes: nothing}
steer compose logs --no-log-prefix: {takes: nothing}
steer compose logs --since: {takes: text}
steer compose logs --tail: {takes: text, default: -1}
steer compose logs --timestamps: {takes: nothing}
steer compose logs -f: {takes: nothing}
steer compose logs -n: {takes: text, default: -1}
steer compose logs -t: {takes: nothing}
steer compose logs <1>: {takes: text, values: -1}
steer compose ls: {does: command}
steer compose ls --all: {takes: nothing}
steer compose ls --format: {takes: choice, choices: [text, table, json, yaml], default: text}
steer compose ls --output: {takes: choice, choices: [text, table, json, yaml], default: text}
steer compose ls --quiet: {takes: nothing}
steer compose ls -a: {takes: nothing}
steer compose ls -o: {takes: choice, choices: [text, table, json, yaml], default: text}
steer compose ls -q: {takes: nothing}
steer compose port: {does: command}
steer compose port --output: {takes: choice, choices: [text, json, yaml], default: text}
steer compose port --protocol: {takes: choice, choices: [tcp, udp], default: tcp}
steer compose port -o: {takes: choice, choices: [text, json, yaml], default: text}
steer compose port <1>: {takes: text, required: true}
steer compose port <2>: {takes: integer, required: true}
steer compose ps: {does: command}
steer compose ps --all: {takes: nothing}
steer compose ps --format: {takes: choice, choices: [text, table, json, yaml], default: text}
steer compose ps --output: {takes: choice, choices: [text, table, json, yaml], default: text}
steer compose ps --quiet: {takes: nothing}
steer compose ps --services: {takes: nothing}
steer compose ps --status: {takes: choice, choices: [created, running, restarting, asleep, unknown, exited, removing], repeatable: true}
steer compose ps -a: {takes: nothing}
steer compose ps -o: {takes: choice, choices: [text, table, json, yaml], default: text}
steer compose ps -q: {takes: nothing}
steer compose ps <1>: {takes: text, values: -1}
steer compose pull: {does: command}
steer compose pull --include-deps: {takes: nothing}
steer compose pull --output: {takes: choice, choices: [text, json, yaml], default: text}
steer compose pull -o: {takes: choice, choices: [text, json, yaml], default: text}
steer compose pull <1>: {takes: text, values: -1}
steer compose releases: {does: command}
steer compose releases --format: {takes: choice, choices: [text, table, json, yaml], default: text}
steer compose releases --output: {takes: choice, choices: [text, table, json, yaml], default: text}
steer compose releases -o: {takes: choice, choices: [text, table, json, yaml], default: text}
steer compose restart: {does: command}
steer compose restart --allow-unsupported: {takes: nothing}
steer compose restart --no-deps: {takes: nothing}
steer compose restart --timeout: {takes: duration}
steer compose restart -t: {takes: duration}
steer compose restart <1>: {takes: text, values: -1}
steer compose rm: {does: command}
steer compose rm --force: {takes: nothing}
steer compose rm --stop: {takes: nothing}
steer compose rm --volumes: {takes: nothing}
steer compose rm --yes: {takes: nothing}
steer compose rm -f: {takes: nothing}
steer compose rm -s: {takes: nothing}
steer compose rm -v: {takes: nothing}
steer compose rm -y: {takes: nothing}
steer compose rm <1>: {takes: text, values: -1}
steer compose rollback: {does: command}
steer compose rollback --all: {takes: nothing}
steer compose rollback --wait-timeout: {takes: duration, default: 5m}
steer compose rollback <1>: {takes: integer range}
steer compose run: {does: command}
steer compose run --allow-unsupported: {takes: nothing}
steer compose run --build: {takes: nothing}
steer compose run --detach: {takes: nothing}
steer compose run --entrypoint: {takes: text}
steer compose run --env: {takes: text, repeatable: true}
steer compose run --interactive: {takes: nothing, default: true}
steer compose run --name: {takes: text}
steer compose run --no-TTY: {takes: nothing}
steer compose run --no-deps: {takes: nothing}
steer compose run --no-interactive: {takes: nothing, default: true}
steer compose run --no-tty: {takes: nothing}
steer compose run --output: {takes: choice, choices: [text, json, yaml], default: text}
steer compose run --publish: {takes: text, repeatable: true}
steer compose run --remove-orphans: {takes: nothing}
steer compose run --rm: {takes: nothing}
steer compose run --service-ports: {takes: nothing}
steer compose run --tty: {takes: nothing}
steer compose run --user: {takes: text}
steer compose run --volume: {takes: text, repeatable: true}
steer compose run --workdir: {takes: text}
steer compose run -P: {takes: nothing}
steer compose run -T: {takes: nothing}
steer compose run -d: {takes: nothing}
steer compose run -e: {takes: text, repeatable: true}
steer compose run -i: {takes: nothing, default: true}
steer compose run -o: {takes: choice, choices: [text, json, yaml], default: text}
steer compose run -p: {takes: text, repeatable: true}
steer compose run -t: {takes: nothing}
steer compose run -u: {takes: text}
steer compose run -v: {takes: text, repeatable: true}
steer compose run -w: {takes: text}
steer compose run <1>: {takes: text, required: true}
steer compose run <2>: {takes: text, values: -1}
steer compose start: {does: command}
steer compose start --allow-unsupported: {takes: nothing}
steer compose start --wait: {takes: nothing}
steer compose start --wait-timeout: {takes: duration, default: 5m}
steer compose start <1>: {takes: text, values: -1}
steer compose stats: {does: command}
steer compose stats --all: {takes: nothing}
steer compose stats --format: {takes: choice, choices: [text, table, json, yaml], default: text}
steer compose stats --no-stream: {takes: nothing}
steer compose stats --output: {takes: choice, choices: [text, table, json, yaml], default: text}
steer compose stats -a: {takes: nothing}
steer compose stats -o: {takes: choice, choices: [text, table, json, yaml], default: text}
steer compose stats <1>: {takes: text, values: -1}
steer compose stop: {does: command}
steer compose stop --discard-data: {takes: nothing}
steer compose stop --timeout: {takes: duration}
steer compose stop -t: {takes: duration}
steer compose stop <1>: {takes: text, values: -1}
steer compose up: {does: command}
steer compose up --abort-on-container-exit: {takes: nothing}
steer compose up --abort-on-container-failure: {takes: nothing}
steer compose up --allow-unsupported: {takes: nothing}
steer compose up --build: {takes: nothing}
steer compose up --detach: {takes: nothing}
steer compose up --exit-code-from: {takes: text}
steer compose up --force-recreate: {takes: nothing}
steer compose up --no-build: {takes: nothing}
steer compose up --no-deps: {takes: nothing}
steer compose up --no-recreate: {takes: nothing}
steer compose up --publish: {takes: nothing}
steer compose up --pull: {takes: choice, choices: [always, missing, never]}
steer compose up --remove-orphans: {takes: nothing}
steer compose up --renew-anon-volumes: {takes: nothing}
steer compose up --scale: {takes: text, repeatable: true}
steer compose up --wait: {takes: nothing}
steer compose up --wait-timeout: {takes: duration, default: 5m}
steer compose up --watch: {takes: nothing}
steer compose up -V: {takes: nothing}
steer compose up -d: {takes: nothing}
steer compose up -w: {takes: nothing}
steer compose up <1>: {takes: text, values: -1}
steer compose version: {does: command}
steer compose version --format: {takes: choice, choices: [text, pretty, json, yaml], default: text}
steer compose version --output: {takes: choice, choices: [text, pretty, json, yaml], default: text}
steer compose version --short: {takes: nothing}
steer compose version -f: {takes: choice, choices: [text, pretty, json, yaml], default: text}
steer compose version -o: {takes: choice, choices: [text, pretty, json, yaml], default: text}
steer compose watch: {does: command}
steer compose watch --allow-unsupported: {takes: nothing}
steer compose watch --no-up: {takes: nothing}
steer compose watch --output: {takes: choice, choices: [text, json], default: text}
steer compose watch -o: {takes: choice, choices: [text, json], default: text}
steer compose watch <1>: {takes: text, values: -1}
steer config: {does: group}
steer config current-context: {does: command}
steer config get-contexts: {does: command}
steer config get-contexts --no-headers: {takes: nothing}
steer config get-contexts --output: {takes: choice, choices: [name]}
steer config get-contexts -o: {takes: choice, choices: [name]}
steer config set-context: {does: command}
steer config set-context --current: {takes: nothing}
steer config set-context <1>: {takes: text}
steer config use-context: {does: command}
steer config use-context <1>: {takes: text, required: true}
steer config view: {does: command}
steer cordon: {does: command}
steer cordon --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer cordon --selector: {takes: text}
steer cordon -l: {takes: text}
steer cordon <1>: {takes: text, values: -1}
steer cp: {does: command}
steer cp --container: {takes: text}
steer cp --no-preserve: {takes: nothing}
steer cp -c: {takes: text}
steer cp <1>: {takes: text, required: true}
steer cp <2>: {takes: text, required: true}
steer create: {does: group}
steer create --allow-missing-template-keys: {takes: nothing, default: true}
steer create --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create --edit: {takes: nothing}
steer create --field-manager: {takes: text, default: steer-create}
steer create --filename: {takes: text, repeatable: true}
steer create --kustomize: {takes: text}
steer create --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create --no-windows-line-endings: {takes: nothing}
steer create --output: {takes: form}
steer create --raw: {takes: text}
steer create --recursive: {takes: nothing}
steer create --save-config: {takes: nothing}
steer create --selector: {takes: text}
steer create --show-managed-fields: {takes: nothing}
steer create --template: {takes: text}
steer create --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create --windows-line-endings: {takes: nothing}
steer create -R: {takes: nothing}
steer create -f: {takes: text, repeatable: true}
steer create -k: {takes: text}
steer create -l: {takes: text}
steer create -o: {takes: form}
steer create clusterrole: {does: command}
steer create clusterrole --aggregation-rule: {takes: text}
steer create clusterrole --allow-missing-template-keys: {takes: nothing, default: true}
steer create clusterrole --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create clusterrole --field-manager: {takes: text, default: steer-create}
steer create clusterrole --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create clusterrole --non-resource-url: {takes: text, repeatable: true}
steer create clusterrole --output: {takes: form}
steer create clusterrole --resource: {takes: text, repeatable: true}
steer create clusterrole --resource-name: {takes: text, repeatable: true}
steer create clusterrole --save-config: {takes: nothing}
steer create clusterrole --show-managed-fields: {takes: nothing}
steer create clusterrole --template: {takes: text}
steer create clusterrole --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create clusterrole --verb: {takes: text, repeatable: true}
steer create clusterrole -o: {takes: form}
steer create clusterrole <1>: {takes: text, values: -1}
steer create clusterrolebinding: {does: command}
steer create clusterrolebinding --allow-missing-template-keys: {takes: nothing, default: true}
steer create clusterrolebinding --clusterrole: {takes: text, required: true}
steer create clusterrolebinding --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create clusterrolebinding --field-manager: {takes: text, default: steer-create}
steer create clusterrolebinding --group: {takes: text, repeatable: true}
steer create clusterrolebinding --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create clusterrolebinding --output: {takes: form}
steer create clusterrolebinding --save-config: {takes: nothing}
steer create clusterrolebinding --serviceaccount: {takes: text, repeatable: true}
steer create clusterrolebinding --show-managed-fields: {takes: nothing}
steer create clusterrolebinding --template: {takes: text}
steer create clusterrolebinding --user: {takes: text, repeatable: true}
steer create clusterrolebinding --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create clusterrolebinding -o: {takes: form}
steer create clusterrolebinding <1>: {takes: text, values: -1}
steer create configmap: {does: command}
steer create configmap --allow-missing-template-keys: {takes: nothing, default: true}
steer create configmap --append-hash: {takes: nothing}
steer create configmap --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create configmap --field-manager: {takes: text, default: steer-create}
steer create configmap --from-env-file: {takes: text, repeatable: true}
steer create configmap --from-file: {takes: text, repeatable: true}
steer create configmap --from-literal: {takes: text, repeatable: true}
steer create configmap --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create configmap --output: {takes: form}
steer create configmap --save-config: {takes: nothing}
steer create configmap --show-managed-fields: {takes: nothing}
steer create configmap --template: {takes: text}
steer create configmap --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create configmap -o: {takes: form}
steer create configmap <1>: {takes: text, values: -1}
steer create cronjob: {does: command}
steer create cronjob --allow-missing-template-keys: {takes: nothing, default: true}
steer create cronjob --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create cronjob --field-manager: {takes: text, default: steer-create}
steer create cronjob --image: {takes: text, required: true}
steer create cronjob --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create cronjob --output: {takes: form}
steer create cronjob --restart: {takes: text, default: OnFailure}
steer create cronjob --save-config: {takes: nothing}
steer create cronjob --schedule: {takes: text, required: true}
steer create cronjob --show-managed-fields: {takes: nothing}
steer create cronjob --template: {takes: text}
steer create cronjob --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create cronjob -o: {takes: form}
steer create cronjob <1>: {takes: text, values: -1}
steer create deployment: {does: command}
steer create deployment --allow-missing-template-keys: {takes: nothing, default: true}
steer create deployment --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create deployment --field-manager: {takes: text, default: steer-create}
steer create deployment --image: {takes: text, repeatable: true, required: true}
steer create deployment --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create deployment --output: {takes: form}
steer create deployment --port: {takes: integer, default: -1}
steer create deployment --replicas: {takes: integer, default: 1}
steer create deployment --save-config: {takes: nothing}
steer create deployment --show-managed-fields: {takes: nothing}
steer create deployment --template: {takes: text}
steer create deployment --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create deployment -o: {takes: form}
steer create deployment -r: {takes: integer, default: 1}
steer create deployment <1>: {takes: text, values: -1}
steer create ingress: {does: command}
steer create ingress --allow-missing-template-keys: {takes: nothing, default: true}
steer create ingress --annotation: {takes: text, repeatable: true}
steer create ingress --class: {takes: text}
steer create ingress --default-backend: {takes: text}
steer create ingress --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create ingress --field-manager: {takes: text, default: steer-create}
steer create ingress --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create ingress --output: {takes: form}
steer create ingress --rule: {takes: text, repeatable: true}
steer create ingress --save-config: {takes: nothing}
steer create ingress --show-managed-fields: {takes: nothing}
steer create ingress --template: {takes: text}
steer create ingress --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create ingress -o: {takes: form}
steer create ingress <1>: {takes: text, values: -1}
steer create job: {does: command}
steer create job --allow-missing-template-keys: {takes: nothing, default: true}
steer create job --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create job --field-manager: {takes: text, default: steer-create}
steer create job --from: {takes: text}
steer create job --image: {takes: text}
steer create job --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create job --output: {takes: form}
steer create job --save-config: {takes: nothing}
steer create job --show-managed-fields: {takes: nothing}
steer create job --template: {takes: text}
steer create job --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create job -o: {takes: form}
steer create job <1>: {takes: text, values: -1}
steer create namespace: {does: command}
steer create namespace --allow-missing-template-keys: {takes: nothing, default: true}
steer create namespace --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create namespace --field-manager: {takes: text, default: steer-create}
steer create namespace --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create namespace --output: {takes: form}
steer create namespace --save-config: {takes: nothing}
steer create namespace --show-managed-fields: {takes: nothing}
steer create namespace --template: {takes: text}
steer create namespace --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create namespace -o: {takes: form}
steer create namespace <1>: {takes: text, values: -1}
steer create poddisruptionbudget: {does: command}
steer create poddisruptionbudget --allow-missing-template-keys: {takes: nothing, default: true}
steer create poddisruptionbudget --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create poddisruptionbudget --field-manager: {takes: text, default: steer-create}
steer create poddisruptionbudget --max-unavailable: {takes: text}
steer create poddisruptionbudget --min-available: {takes: text}
steer create poddisruptionbudget --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create poddisruptionbudget --output: {takes: form}
steer create poddisruptionbudget --save-config: {takes: nothing}
steer create poddisruptionbudget --selector: {takes: text}
steer create poddisruptionbudget --show-managed-fields: {takes: nothing}
steer create poddisruptionbudget --template: {takes: text}
steer create poddisruptionbudget --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create poddisruptionbudget -o: {takes: form}
steer create poddisruptionbudget <1>: {takes: text, values: -1}
steer create priorityclass: {does: command}
steer create priorityclass --allow-missing-template-keys: {takes: nothing, default: true}
steer create priorityclass --description: {takes: text}
steer create priorityclass --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create priorityclass --field-manager: {takes: text, default: steer-create}
steer create priorityclass --global-default: {takes: nothing}
steer create priorityclass --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create priorityclass --output: {takes: form}
steer create priorityclass --preemption-policy: {takes: text, default: PreemptLowerPriority}
steer create priorityclass --save-config: {takes: nothing}
steer create priorityclass --show-managed-fields: {takes: nothing}
steer create priorityclass --template: {takes: text}
steer create priorityclass --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create priorityclass --value: {takes: integer}
steer create priorityclass -o: {takes: form}
steer create priorityclass <1>: {takes: text, values: -1}
steer create quota: {does: command}
steer create quota --allow-missing-template-keys: {takes: nothing, default: true}
steer create quota --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create quota --field-manager: {takes: text, default: steer-create}
steer create quota --hard: {takes: text}
steer create quota --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create quota --output: {takes: form}
steer create quota --save-config: {takes: nothing}
steer create quota --scopes: {takes: text, repeatable: true}
steer create quota --show-managed-fields: {takes: nothing}
steer create quota --template: {takes: text}
steer create quota --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create quota -o: {takes: form}
steer create quota <1>: {takes: text, values: -1}
steer create role: {does: command}
steer create role --allow-missing-template-keys: {takes: nothing, default: true}
steer create role --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create role --field-manager: {takes: text, default: steer-create}
steer create role --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create role --output: {takes: form}
steer create role --resource: {takes: text, repeatable: true}
steer create role --resource-name: {takes: text, repeatable: true}
steer create role --save-config: {takes: nothing}
steer create role --show-managed-fields: {takes: nothing}
steer create role --template: {takes: text}
steer create role --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create role --verb: {takes: text, repeatable: true}
steer create role -o: {takes: form}
steer create role <1>: {takes: text, values: -1}
steer create rolebinding: {does: command}
steer create rolebinding --allow-missing-template-keys: {takes: nothing, default: true}
steer create rolebinding --clusterrole: {takes: text}
steer create rolebinding --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create rolebinding --field-manager: {takes: text, default: steer-create}
steer create rolebinding --group: {takes: text, repeatable: true}
steer create rolebinding --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create rolebinding --output: {takes: form}
steer create rolebinding --role: {takes: text}
steer create rolebinding --save-config: {takes: nothing}
steer create rolebinding --serviceaccount: {takes: text, repeatable: true}
steer create rolebinding --show-managed-fields: {takes: nothing}
steer create rolebinding --template: {takes: text}
steer create rolebinding --user: {takes: text, repeatable: true}
steer create rolebinding --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create rolebinding -o: {takes: form}
steer create rolebinding <1>: {takes: text, values: -1}
steer create secret: {does: group}
steer create secret docker-registry: {does: command}
steer create secret docker-registry --allow-missing-template-keys: {takes: nothing, default: true}
steer create secret docker-registry --append-hash: {takes: nothing}
steer create secret docker-registry --docker-email: {takes: text}
steer create secret docker-registry --docker-password: {takes: text}
steer create secret docker-registry --docker-server: {takes: text, default: 'https://index.docker.io/v1/'}
steer create secret docker-registry --docker-username: {takes: text}
steer create secret docker-registry --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create secret docker-registry --field-manager: {takes: text, default: steer-create}
steer create secret docker-registry --from-file: {takes: text, repeatable: true}
steer create secret docker-registry --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create secret docker-registry --output: {takes: form}
steer create secret docker-registry --save-config: {takes: nothing}
steer create secret docker-registry --show-managed-fields: {takes: nothing}
steer create secret docker-registry --template: {takes: text}
steer create secret docker-registry --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create secret docker-registry -o: {takes: form}
steer create secret docker-registry <1>: {takes: text, values: -1}
steer create secret generic: {does: command}
steer create secret generic --allow-missing-template-keys: {takes: nothing, default: true}
steer create secret generic --append-hash: {takes: nothing}
steer create secret generic --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create secret generic --field-manager: {takes: text, default: steer-create}
steer create secret generic --from-env-file: {takes: text, repeatable: true}
steer create secret generic --from-file: {takes: text, repeatable: true}
steer create secret generic --from-literal: {takes: text, repeatable: true}
steer create secret generic --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create secret generic --output: {takes: form}
steer create secret generic --save-config: {takes: nothing}
steer create secret generic --show-managed-fields: {takes: nothing}
steer create secret generic --template: {takes: text}
steer create secret generic --type: {takes: text}
steer create secret generic --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create secret generic -o: {takes: form}
steer create secret generic <1>: {takes: text, values: -1}
steer create secret tls: {does: command}
steer create secret tls --allow-missing-template-keys: {takes: nothing, default: true}
steer create secret tls --append-hash: {takes: nothing}
steer create secret tls --cert: {takes: text}
steer create secret tls --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create secret tls --field-manager: {takes: text, default: steer-create}
steer create secret tls --key: {takes: text}
steer create secret tls --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create secret tls --output: {takes: form}
steer create secret tls --save-config: {takes: nothing}
steer create secret tls --show-managed-fields: {takes: nothing}
steer create secret tls --template: {takes: text}
steer create secret tls --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create secret tls -o: {takes: form}
steer create secret tls <1>: {takes: text, values: -1}
steer create service: {does: group}
steer create service clusterip: {does: command}
steer create service clusterip --allow-missing-template-keys: {takes: nothing, default: true}
steer create service clusterip --clusterip: {takes: text}
steer create service clusterip --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create service clusterip --field-manager: {takes: text, default: steer-create}
steer create service clusterip --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create service clusterip --output: {takes: form}
steer create service clusterip --save-config: {takes: nothing}
steer create service clusterip --show-managed-fields: {takes: nothing}
steer create service clusterip --tcp: {takes: text, repeatable: true}
steer create service clusterip --template: {takes: text}
steer create service clusterip --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create service clusterip -o: {takes: form}
steer create service clusterip <1>: {takes: text, values: -1}
steer create service externalname: {does: command}
steer create service externalname --allow-missing-template-keys: {takes: nothing, default: true}
steer create service externalname --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create service externalname --external-name: {takes: text, required: true}
steer create service externalname --field-manager: {takes: text, default: steer-create}
steer create service externalname --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create service externalname --output: {takes: form}
steer create service externalname --save-config: {takes: nothing}
steer create service externalname --show-managed-fields: {takes: nothing}
steer create service externalname --tcp: {takes: text, repeatable: true}
steer create service externalname --template: {takes: text}
steer create service externalname --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create service externalname -o: {takes: form}
steer create service externalname <1>: {takes: text, values: -1}
steer create service loadbalancer: {does: command}
steer create service loadbalancer --allow-missing-template-keys: {takes: nothing, default: true}
steer create service loadbalancer --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create service loadbalancer --field-manager: {takes: text, default: steer-create}
steer create service loadbalancer --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create service loadbalancer --output: {takes: form}
steer create service loadbalancer --save-config: {takes: nothing}
steer create service loadbalancer --show-managed-fields: {takes: nothing}
steer create service loadbalancer --tcp: {takes: text, repeatable: true}
steer create service loadbalancer --template: {takes: text}
steer create service loadbalancer --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create service loadbalancer -o: {takes: form}
steer create service loadbalancer <1>: {takes: text, values: -1}
steer create service nodeport: {does: command}
steer create service nodeport --allow-missing-template-keys: {takes: nothing, default: true}
steer create service nodeport --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create service nodeport --field-manager: {takes: text, default: steer-create}
steer create service nodeport --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create service nodeport --node-port: {takes: integer}
steer create service nodeport --output: {takes: form}
steer create service nodeport --save-config: {takes: nothing}
steer create service nodeport --show-managed-fields: {takes: nothing}
steer create service nodeport --tcp: {takes: text, repeatable: true}
steer create service nodeport --template: {takes: text}
steer create service nodeport --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create service nodeport -o: {takes: form}
steer create service nodeport <1>: {takes: text, values: -1}
steer create serviceaccount: {does: command}
steer create serviceaccount --allow-missing-template-keys: {takes: nothing, default: true}
steer create serviceaccount --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer create serviceaccount --field-manager: {takes: text, default: steer-create}
steer create serviceaccount --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create serviceaccount --output: {takes: form}
steer create serviceaccount --save-config: {takes: nothing}
steer create serviceaccount --show-managed-fields: {takes: nothing}
steer create serviceaccount --template: {takes: text}
steer create serviceaccount --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer create serviceaccount -o: {takes: form}
steer create serviceaccount <1>: {takes: text, values: -1}
steer create token: {does: command}
steer create token --allow-missing-template-keys: {takes: nothing, default: true}
steer create token --audience: {takes: text, repeatable: true}
steer create token --bound-object-kind: {takes: text}
steer create token --bound-object-name: {takes: text}
steer create token --bound-object-uid: {takes: text}
steer create token --duration: {takes: duration}
steer create token --no-allow-missing-template-keys: {takes: nothing, default: true}
steer create token --output: {takes: form}
steer create token --show-managed-fields: {takes: nothing}
steer create token --template: {takes: text}
steer create token -o: {takes: form}
steer create token <1>: {takes: text, values: -1}
steer debug: {does: command}
steer debug --arguments-only: {takes: nothing}
steer debug --attach: {takes: nothing}
steer debug --container: {takes: text}
steer debug --copy-to: {takes: text}
steer debug --custom: {takes: file}
steer debug --env: {takes: text, repeatable: true}
steer debug --filename: {takes: text}
steer debug --image: {takes: text}
steer debug --image-pull-policy: {takes: text}
steer debug --keep-annotations: {takes: nothing}
steer debug --keep-init-containers: {takes: nothing, default: true}
steer debug --keep-labels: {takes: nothing}
steer debug --keep-liveness: {takes: nothing}
steer debug --keep-readiness: {takes: nothing}
steer debug --keep-startup: {takes: nothing}
steer debug --no-attach: {takes: nothing}
steer debug --no-keep-init-containers: {takes: nothing, default: true}
steer debug --no-share-processes: {takes: nothing}
steer debug --profile: {takes: choice, choices: [legacy, general, baseline, restricted, netadmin, sysadmin], default: legacy}
steer debug --quiet: {takes: nothing}
steer debug --replace: {takes: nothing}
steer debug --same-node: {takes: nothing}
steer debug --set-image: {takes: text, repeatable: true}
steer debug --share-processes: {takes: nothing}
steer debug --stdin: {takes: nothing}
steer debug --target: {takes: text}
steer debug --tty: {takes: nothing}
steer debug -c: {takes: text}
steer debug -f: {takes: text}
steer debug -i: {takes: nothing}
steer debug -q: {takes: nothing}
steer debug -t: {takes: nothing}
steer debug <1>: {takes: text, values: -1}
steer delete: {does: command}
steer delete --all: {takes: nothing}
steer delete --all-namespaces: {takes: nothing}
steer delete --allow-missing-template-keys: {takes: nothing, default: true}
steer delete --cascade: {takes: text, default: background}
steer delete --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer delete --field-selector: {takes: text}
steer delete --filename: {takes: text, repeatable: true}
steer delete --force: {takes: nothing}
steer delete --grace-period: {takes: duration}
steer delete --ignore-not-found: {takes: nothing}
steer delete --interactive: {takes: nothing}
steer delete --kustomize: {takes: text}
steer delete --no-allow-missing-template-keys: {takes: nothing, default: true}
steer delete --no-wait: {takes: nothing, default: true}
steer delete --now: {takes: nothing}
steer delete --output: {takes: form}
steer delete --raw: {takes: text}
steer delete --recursive: {takes: nothing}
steer delete --selector: {takes: text}
steer delete --template: {takes: text}
steer delete --timeout: {takes: duration}
steer delete --wait: {takes: nothing, default: true}
steer delete -A: {takes: nothing}
steer delete -R: {takes: nothing}
steer delete -f: {takes: text, repeatable: true}
steer delete -i: {takes: nothing}
steer delete -k: {takes: text}
steer delete -l: {takes: text}
steer delete -o: {takes: form}
steer delete <1>: {takes: text, values: -1}
steer describe: {does: command}
steer describe --all-namespaces: {takes: nothing}
steer describe --filename: {takes: text, repeatable: true}
steer describe --kustomize: {takes: text}
steer describe --no-show-events: {takes: nothing, default: true}
steer describe --recursive: {takes: nothing}
steer describe --selector: {takes: text}
steer describe --show-events: {takes: nothing, default: true}
steer describe -A: {takes: nothing}
steer describe -R: {takes: nothing}
steer describe -f: {takes: text, repeatable: true}
steer describe -k: {takes: text}
steer describe -l: {takes: text}
steer describe <1>: {takes: text, values: -1}
steer diff: {does: command}
steer diff --all-namespaces: {takes: nothing}
steer diff --color: {takes: choice, choices: [auto, always, never], default: auto}
steer diff --field-manager: {takes: text, default: steer}
steer diff --filename: {takes: text, repeatable: true}
steer diff --force-conflicts: {takes: nothing}
steer diff --from: {takes: text}
steer diff --kustomize: {takes: text}
steer diff --output: {takes: choice, choices: [diff, json, yaml], default: diff}
steer diff --recursive: {takes: nothing}
steer diff --selector: {takes: text}
steer diff --server-side: {takes: nothing}
steer diff --show-managed-fields: {takes: nothing}
steer diff --to: {takes: text, default: 0s}
steer diff -A: {takes: nothing}
steer diff -R: {takes: nothing}
steer diff -f: {takes: text, repeatable: true}
steer diff -k: {takes: text}
steer diff -l: {takes: text}
steer diff -o: {takes: choice, choices: [diff, json, yaml], default: diff}
steer diff <1>: {takes: text, values: -1}
steer doctor: {does: command}
steer doctor --image: {takes: text, repeatable: true}
steer doctor --only: {takes: choice, choices: [machine, cluster]}
steer doctor --output: {takes: choice, choices: [text, json, yaml], default: text}
steer doctor --registry: {takes: nothing}
steer doctor --strict: {takes: nothing}
steer doctor -o: {takes: choice, choices: [text, json, yaml], default: text}
steer drain: {does: command}
steer drain --delete-emptydir-data: {takes: nothing}
steer drain --disable-eviction: {takes: nothing}
steer drain --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer drain --force: {takes: nothing}
steer drain --grace-period: {takes: duration, default: -1}
steer drain --ignore-daemonsets: {takes: nothing}
steer drain --pod-selector: {takes: text}
steer drain --selector: {takes: text}
steer drain --skip-wait-for-delete-timeout: {takes: duration}
steer drain --timeout: {takes: duration}
steer drain -l: {takes: text}
steer drain <1>: {takes: text, values: -1}
steer drill: {does: command}
steer drill --for: {takes: duration, default: 30s}
steer drill --image: {takes: text, default: 'busybox:1.36'}
steer drill --name: {takes: text, default: lab}
steer drill --output: {takes: choice, choices: [text, json, yaml], default: text}
steer drill --ssh: {takes: text}
steer drill --yes: {takes: nothing}
steer drill -o: {takes: choice, choices: [text, json, yaml], default: text}
steer drill -y: {takes: nothing}
steer drill <1>: {takes: choice, choices: [quorum-loss, partition, kill-node, slow-disk, full-disk, clock-jump, long-power-off, full-node, lost-disk, restore-backup], required: true}
steer edit: {does: command}
steer edit --allow-missing-template-keys: {takes: nothing, default: true}
steer edit --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer edit --field-manager: {takes: text, default: steer-edit}
steer edit --filename: {takes: text, repeatable: true}
steer edit --kustomize: {takes: text}
steer edit --no-allow-missing-template-keys: {takes: nothing, default: true}
steer edit --no-windows-line-endings: {takes: nothing}
steer edit --output: {takes: form}
steer edit --output-patch: {takes: nothing}
steer edit --recursive: {takes: nothing}
steer edit --save-config: {takes: nothing}
steer edit --show-managed-fields: {takes: nothing}
steer edit --subresource: {takes: choice, choices: [status, scale]}
steer edit --template: {takes: text}
steer edit --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer edit --windows-line-endings: {takes: nothing}
steer edit -R: {takes: nothing}
steer edit -f: {takes: text, repeatable: true}
steer edit -k: {takes: text}
steer edit -o: {takes: form}
steer edit <1>: {takes: text, values: -1}
steer envtest: {does: command}
steer envtest <1>: {takes: directory}
steer events: {does: command}
steer events --all-namespaces: {takes: nothing}
steer events --allow-missing-template-keys: {takes: nothing, default: true}
steer events --for: {takes: text}
steer events --no-allow-missing-template-keys: {takes: nothing, default: true}
steer events --no-headers: {takes: nothing}
steer events --output: {takes: form}
steer events --show-managed-fields: {takes: nothing}
steer events --template: {takes: text}
steer events --types: {takes: text}
steer events --watch: {takes: nothing}
steer events -A: {takes: nothing}
steer events -o: {takes: form}
steer events -w: {takes: nothing}
steer exec: {does: command}
steer exec --container: {takes: text}
steer exec --filename: {takes: text}
steer exec --pod-running-timeout: {takes: duration}
steer exec --quiet: {takes: nothing}
steer exec --stdin: {takes: nothing}
steer exec --tty: {takes: nothing}
steer exec -c: {takes: text}
steer exec -f: {takes: text}
steer exec -i: {takes: nothing}
steer exec -q: {takes: nothing}
steer exec -t: {takes: nothing}
steer exec <1>: {takes: text, values: -1, required: true}
steer explain: {does: command}
steer explain --api-version: {takes: text}
steer explain --recursive: {takes: nothing}
steer explain <1>: {takes: text, values: -1}
steer expose: {does: command}
steer expose --allow-missing-template-keys: {takes: nothing, default: true}
steer expose --cluster-ip: {takes: text}
steer expose --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer expose --external-ip: {takes: text}
steer expose --field-manager: {takes: text, default: steer-expose}
steer expose --filename: {takes: text, repeatable: true}
steer expose --kustomize: {takes: text}
steer expose --labels: {takes: text}
steer expose --load-balancer-ip: {takes: text}
steer expose --name: {takes: text}
steer expose --no-allow-missing-template-keys: {takes: nothing, default: true}
steer expose --output: {takes: form}
steer expose --overrides: {takes: text}
steer expose --port: {takes: text}
steer expose --protocol: {takes: text}
steer expose --recursive: {takes: nothing}
steer expose --save-config: {takes: nothing}
steer expose --selector: {takes: text}
steer expose --session-affinity: {takes: text}
steer expose --show-managed-fields: {takes: nothing}
steer expose --target-port: {takes: text}
steer expose --template: {takes: text}
steer expose --type: {takes: text}
steer expose -R: {takes: nothing}
steer expose -f: {takes: text, repeatable: true}
steer expose -k: {takes: text}
steer expose -l: {takes: text}
steer expose -o: {takes: form}
steer expose <1>: {takes: text, values: -1}
steer get: {does: command}
steer get --all-namespaces: {takes: nothing}
steer get --allow-missing-template-keys: {takes: nothing, default: true}
steer get --at: {takes: text}
steer get --field-selector: {takes: text}
steer get --filename: {takes: text, repeatable: true}
steer get --ignore-not-found: {takes: nothing}
steer get --kustomize: {takes: text}
steer get --label-columns: {takes: text, repeatable: true}
steer get --no-allow-missing-template-keys: {takes: nothing, default: true}
steer get --no-headers: {takes: nothing}
steer get --no-server-print: {takes: nothing, default: true}
steer get --output: {takes: form}
steer get --output-watch-events: {takes: nothing}
steer get --raw: {takes: text}
steer get --recursive: {takes: nothing}
steer get --selector: {takes: text}
steer get --server-print: {takes: nothing, default: true}
steer get --show-kind: {takes: nothing}
steer get --show-labels: {takes: nothing}
steer get --show-managed-fields: {takes: nothing}
steer get --sort-by: {takes: text}
steer get --subresource: {takes: choice, choices: [status, scale]}
steer get --template: {takes: text}
steer get --watch: {takes: nothing}
steer get --watch-only: {takes: nothing}
steer get -A: {takes: nothing}
steer get -L: {takes: text, repeatable: true}
steer get -R: {takes: nothing}
steer get -f: {takes: text, repeatable: true}
steer get -k: {takes: text}
steer get -l: {takes: text}
steer get -o: {takes: form}
steer get -w: {takes: nothing}
steer get <1>: {takes: text, values: -1}
steer history: {does: command}
steer history --limit: {takes: integer}
steer history --no-headers: {takes: nothing}
steer history --output: {takes: choice, choices: [text, wide, json, yaml]}
steer history --show: {takes: integer}
steer history -o: {takes: choice, choices: [text, wide, json, yaml]}
steer history <1>: {takes: text, values: -1}
steer image: {does: group}
steer image build: {does: command}
steer image build --build-arg: {takes: text, repeatable: true}
steer image build --builder: {takes: choice, choices: [docker, buildah, podman]}
steer image build --file: {takes: text}
steer image build --label: {takes: text, repeatable: true}
steer image build --load: {takes: nothing, default: true}
steer image build --no-cache: {takes: nothing}
steer image build --no-load: {takes: nothing, default: true}
steer image build --output: {takes: choice, choices: [text, json, yaml], default: text}
steer image build --platform: {takes: text, repeatable: true}
steer image build --pull: {takes: nothing}
steer image build --secret: {takes: text, repeatable: true}
steer image build --tag: {takes: name, repeatable: true, required: true}
steer image build --target: {takes: text}
steer image build -f: {takes: text}
steer image build -o: {takes: choice, choices: [text, json, yaml], default: text}
steer image build -t: {takes: name, repeatable: true, required: true}
steer image build <1>: {takes: text, default: .}
steer image list: {does: command}
steer image list --output: {takes: choice, choices: [text, json, yaml], default: text}
steer image list -o: {takes: choice, choices: [text, json, yaml], default: text}
steer image load: {does: command}
steer image load --input: {takes: text}
steer image load --output: {takes: choice, choices: [text, json, yaml], default: text}
steer image load --tag: {takes: name, repeatable: true}
steer image load -i: {takes: text}
steer image load -o: {takes: choice, choices: [text, json, yaml], default: text}
steer image load -t: {takes: name, repeatable: true}
steer image load <1>: {takes: text, default: '-'}
steer image ls: {does: command}
steer image ls --output: {takes: choice, choices: [text, json, yaml], default: text}
steer image ls -o: {takes: choice, choices: [text, json, yaml], default: text}
steer image pull: {does: command}
steer image pull --all-platforms: {takes: nothing}
steer image pull --output: {takes: choice, choices: [text, json, yaml], default: text}
steer image pull --platform: {takes: text, repeatable: true}
steer image pull -o: {takes: choice, choices: [text, json, yaml], default: text}
steer image pull <1>: {takes: name, values: -1, required: true}
steer image push: {does: command}
steer image push --output: {takes: choice, choices: [text, json, yaml], default: text}
steer image push -o: {takes: choice, choices: [text, json, yaml], default: text}
steer image push <1>: {takes: name, required: true}
steer image push <2>: {takes: name}
steer image remove: {does: command}
steer image remove --output: {takes: choice, choices: [text, json, yaml], default: text}
steer image remove -o: {takes: choice, choices: [text, json, yaml], default: text}
steer image remove <1>: {takes: name, values: -1, required: true}
steer image rm: {does: command}
steer image rm --output: {takes: choice, choices: [text, json, yaml], default: text}
steer image rm -o: {takes: choice, choices: [text, json, yaml], default: text}
steer image rm <1>: {takes: name, values: -1, required: true}
steer image rollback: {does: command}
steer image rollback --output: {takes: choice, choices: [text, json, yaml], default: text}
steer image rollback --to: {takes: text}
steer image rollback -o: {takes: choice, choices: [text, json, yaml], default: text}
steer image rollback <1>: {takes: name, required: true}
steer image save: {does: command}
steer image save --output: {takes: text}
steer image save -o: {takes: text}
steer image save <1>: {takes: name, values: -1, required: true}
steer image tag: {does: command}
steer image tag --output: {takes: choice, choices: [text, json, yaml], default: text}
steer image tag -o: {takes: choice, choices: [text, json, yaml], default: text}
steer image tag <1>: {takes: name, required: true}
steer image tag <2>: {takes: name, required: true}
steer ingress: {does: group}
steer ingress check: {does: command}
steer ingress check --filename: {takes: text, repeatable: true}
steer ingress check --kustomize: {takes: text}
steer ingress check --nginx-config: {takes: text, default: ingress-nginx/ingress-nginx-controller}
steer ingress check --output: {takes: choice, choices: [text, json, yaml], default: text}
steer ingress check --recursive: {takes: nothing}
steer ingress check -R: {takes: nothing}
steer ingress check -f: {takes: text, repeatable: true}
steer ingress check -k: {takes: text}
steer ingress check -o: {takes: choice, choices: [text, json, yaml], default: text}
steer kubeconfig: {does: command}
steer kubeconfig --file: {takes: file}
steer kubeconfig --merge: {takes: nothing}
steer kubeconfig --output: {takes: choice, choices: [json, yaml], default: yaml}
steer kubeconfig --server: {takes: text}
steer kubeconfig -o: {takes: choice, choices: [json, yaml], default: yaml}
steer lab: {does: group}
steer lab add-host: {does: command}
steer lab add-host --control: {takes: nothing}
steer lab add-host --name: {takes: text, default: lab}
steer lab add-host --node: {takes: nothing, default: node}
steer lab add-host --timeout: {takes: duration, default: 120.0}
steer lab cut: {does: command}
steer lab cut --name: {takes: text, default: lab}
steer lab cut --one-way: {takes: nothing}
steer lab cut <1>: {takes: text, required: true}
steer lab cut <2>: {takes: text, required: true}
steer lab down: {does: command}
steer lab down --name: {takes: text, default: lab}
steer lab down --output: {takes: choice, choices: [text, json, yaml], default: text}
steer lab down --yes: {takes: nothing}
steer lab down -o: {takes: choice, choices: [text, json, yaml], default: text}
steer lab down -y: {takes: nothing}
steer lab examples: {does: command}
steer lab exec: {does: command}
steer lab exec --name: {takes: text, default: lab}
steer lab exec <1>: {takes: text, required: true}
steer lab exec <2>: {takes: text, values: -1, required: true}
steer lab heal: {does: command}
steer lab heal --name: {takes: text, default: lab}
steer lab kill: {does: command}
steer lab kill --name: {takes: text, default: lab}
steer lab kill <1>: {takes: text, required: true}
steer lab pause: {does: command}
steer lab pause --name: {takes: text, default: lab}
steer lab pause <1>: {takes: text, required: true}
steer lab remove-host: {does: command}
steer lab remove-host --delete-volumes: {takes: nothing}
steer lab remove-host --name: {takes: text, default: lab}
steer lab remove-host --timeout: {takes: duration, default: 60.0}
steer lab remove-host <1>: {takes: text, required: true}
steer lab resume: {does: command}
steer lab resume --name: {takes: text, default: lab}
steer lab resume <1>: {takes: text, required: true}
steer lab start: {does: command}
steer lab start --name: {takes: text, default: lab}
steer lab start --output: {takes: choice, choices: [text, json, yaml], default: text}
steer lab start --timeout: {takes: duration, default: 120.0}
steer lab start -o: {takes: choice, choices: [text, json, yaml], default: text}
steer lab start <1>: {takes: text}
steer lab status: {does: command}
steer lab status --name: {takes: text, default: lab}
steer lab status --output: {takes: choice, choices: [text, json, yaml], default: text}
steer lab status -o: {takes: choice, choices: [text, json, yaml], default: text}
steer lab stop: {does: command}
steer lab stop --grace-period: {takes: duration, default: 30.0}
steer lab stop --name: {takes: text, default: lab}
steer lab stop --output: {takes: choice, choices: [text, json, yaml], default: text}
steer lab stop -o: {takes: choice, choices: [text, json, yaml], default: text}
steer lab up: {does: command}
steer lab up --alertmanager-config: {takes: filename}
steer lab up --alertmanager-image: {takes: text, default: 'docker.io/prom/alertmanager:v0.35.1'}
steer lab up --control: {takes: integer, default: 3}
steer lab up --control-flag: {takes: text, repeatable: true}
steer lab up --disable: {takes: text, repeatable: true}
steer lab up --encrypt-pod-traffic: {takes: nothing}
steer lab up --grafana-image: {takes: text, default: 'docker.io/grafana/grafana:13.2.5'}
steer lab up --grpc-port: {takes: integer}
steer lab up --heartbeat-url: {takes: text}
steer lab up --ip-family: {takes: choice, choices: [ipv4, dual, ipv6], default: ipv4}
steer lab up --monitoring: {takes: nothing}
steer lab up --name: {takes: text, default: lab}
steer lab up --no-encrypt-pod-traffic: {takes: nothing}
steer lab up --no-images: {takes: nothing}
steer lab up --node-flag: {takes: text, repeatable: true}
steer lab up --nodes: {takes: integer, default: 3}
steer lab up --notify: {takes: text, repeatable: true}
steer lab up --offline: {takes: nothing}
steer lab up --online: {takes: nothing}
steer lab up --output: {takes: choice, choices: [text, json, yaml], default: text}
steer lab up --profile: {takes: choice, choices: [default, hardened], default: default}
steer lab up --prometheus-image: {takes: text, default: 'docker.io/prom/prometheus:v3.13.7'}
steer lab up --prometheus-port: {takes: integer, default: 9090}
steer lab up --rest-port: {takes: integer}
steer lab up --restore: {takes: directory}
steer lab up --shared-storage: {takes: nothing}
steer lab up --store: {takes: choice, choices: [embedded, etcd], default: embedded}
steer lab up --timeout: {takes: duration, default: 120.0}
steer lab up -o: {takes: choice, choices: [text, json, yaml], default: text}
steer label: {does: command}
steer label --all: {takes: nothing}
steer label --all-namespaces: {takes: nothing}
steer label --allow-missing-template-keys: {takes: nothing, default: true}
steer label --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer label --field-manager: {takes: text, default: steer-label}
steer label --field-selector: {takes: text}
steer label --filename: {takes: text, repeatable: true}
steer label --kustomize: {takes: text}
steer label --list: {takes: nothing}
steer label --local: {takes: nothing}
steer label --no-allow-missing-template-keys: {takes: nothing, default: true}
steer label --output: {takes: form}
steer label --overwrite: {takes: nothing}
steer label --recursive: {takes: nothing}
steer label --resource-version: {takes: text}
steer label --selector: {takes: text}
steer label --show-managed-fields: {takes: nothing}
steer label --template: {takes: text}
steer label -A: {takes: nothing}
steer label -R: {takes: nothing}
steer label -f: {takes: text, repeatable: true}
steer label -k: {takes: text}
steer label -l: {takes: text}
steer label -o: {takes: form}
steer label <1>: {takes: text, values: -1}
steer logs: {does: command}
steer logs --all-containers: {takes: nothing}
steer logs --all-pods: {takes: nothing}
steer logs --container: {takes: text}
steer logs --deleted: {takes: nothing}
steer logs --follow: {takes: nothing}
steer logs --ignore-errors: {takes: nothing}
steer logs --limit-bytes: {takes: size}
steer logs --max-log-requests: {takes: integer range}
steer logs --pod-running-timeout: {takes: duration}
steer logs --prefix: {takes: nothing}
steer logs --previous: {takes: nothing}
steer logs --selector: {takes: text}
steer logs --since: {takes: duration}
steer logs --since-time: {takes: text}
steer logs --tail: {takes: integer, default: -1}
steer logs --timestamps: {takes: nothing}
steer logs -c: {takes: text}
steer logs -f: {takes: nothing}
steer logs -l: {takes: text}
steer logs -p: {takes: nothing}
steer logs <1>: {takes: text, values: -1}
steer migrate: {does: command}
steer migrate --all-namespaces: {takes: nothing}
steer migrate --copy-network-volumes: {takes: nothing}
steer migrate --dry-run: {takes: nothing}
steer migrate --exclude: {takes: text, repeatable: true}
steer migrate --from: {takes: file, required: true}
steer migrate --from-context: {takes: text}
steer migrate --image: {takes: text, default: 'docker.io/library/debian:13-slim'}
steer migrate --partial: {takes: nothing}
steer migrate --restart-source: {takes: nothing}
steer migrate --timeout: {takes: duration, default: 5m}
steer migrate --to: {takes: text}
steer migrate --yes: {takes: nothing}
steer migrate -A: {takes: nothing}
steer migrate -y: {takes: nothing}
steer migrate <1>: {takes: text, values: -1}
steer monitoring: {does: group}
steer monitoring install: {does: command}
steer monitoring install --alertmanager-config: {takes: filename}
steer monitoring install --alertmanager-image: {takes: text, default: 'docker.io/prom/alertmanager:v0.35.1'}
steer monitoring install --grafana-image: {takes: text, default: 'docker.io/grafana/grafana:13.2.5'}
steer monitoring install --heartbeat-url: {takes: text}
steer monitoring install --host: {takes: text}
steer monitoring install --notify: {takes: text, repeatable: true}
steer monitoring install --output: {takes: choice, choices: [text, json, yaml], default: text}
steer monitoring install --prometheus-image: {takes: text, default: 'docker.io/prom/prometheus:v3.13.7'}
steer monitoring install --prometheus-url: {takes: text}
steer monitoring install --service-type: {takes: choice, choices: [LoadBalancer, NodePort, ClusterIP]}
steer monitoring install --storage: {takes: text, default: 5Gi}
steer monitoring install --timeout: {takes: duration, default: 300}
steer monitoring install -o: {takes: choice, choices: [text, json, yaml], default: text}
steer monitoring status: {does: command}
steer monitoring status --output: {takes: choice, choices: [text, json, yaml], default: text}
steer monitoring status -o: {takes: choice, choices: [text, json, yaml], default: text}
steer monitoring test: {does: command}
steer monitoring test --output: {takes: choice, choices: [text, json, yaml], default: text}
steer monitoring test -o: {takes: choice, choices: [text, json, yaml], default: text}
steer monitoring uninstall: {does: command}
steer monitoring uninstall --delete-data: {takes: nothing}
steer monitoring uninstall --output: {takes: choice, choices: [text, json, yaml], default: text}
steer monitoring uninstall -o: {takes: choice, choices: [text, json, yaml], default: text}
steer node: {does: group}
steer node recover: {does: command}
steer node recover --backup: {takes: text, repeatable: true}
steer node recover --dry-run: {takes: nothing}
steer node recover --output: {takes: choice, choices: [text, json, yaml], default: text}
steer node recover --start-empty: {takes: text, repeatable: true}
steer node recover --timeout: {takes: duration, default: 2m}
steer node recover --yes: {takes: nothing}
steer node recover -o: {takes: choice, choices: [text, json, yaml], default: text}
steer node recover -y: {takes: nothing}
steer node recover <1>: {takes: text, required: true}
steer package: {does: group}
steer package dependency: {does: command}
steer package dependency --output: {takes: choice, choices: [text, json], default: text}
steer package dependency --plain-http: {takes: nothing}
steer package dependency -o: {takes: choice, choices: [text, json], default: text}
steer package dependency <1>: {takes: choice, choices: [build, update, list], required: true}
steer package dependency <2>: {takes: text, default: .}
steer package diff: {does: command}
steer package diff --ca-file: {takes: file}
steer package diff --cert-file: {takes: file}
steer package diff --dependency-update: {takes: nothing}
steer package diff --devel: {takes: nothing}
steer package diff --enable-dns: {takes: nothing}
steer package diff --insecure-skip-tls-verify: {takes: nothing}
steer package diff --key-file: {takes: file}
steer package diff --keyring: {takes: text}
steer package diff --pass-credentials: {takes: nothing}
steer package diff --password: {takes: text}
steer package diff --plain-http: {takes: nothing}
steer package diff --repo: {takes: text}
steer package diff --reset-then-reuse-values: {takes: nothing}
steer package diff --reset-values: {takes: nothing}
steer package diff --reuse-values: {takes: nothing}
steer package diff --set: {takes: text, repeatable: true}
steer package diff --set-file: {takes: text, repeatable: true}
steer package diff --set-json: {takes: text, repeatable: true}
steer package diff --set-literal: {takes: text, repeatable: true}
steer package diff --set-string: {takes: text, repeatable: true}
steer package diff --skip-schema-validation: {takes: nothing}
steer package diff --take-ownership: {takes: nothing}
steer package diff --username: {takes: text}
steer package diff --values: {takes: text, repeatable: true}
steer package diff --verify: {takes: nothing}
steer package diff --version: {takes: text}
steer package diff -f: {takes: text, repeatable: true}
steer package diff <1>: {takes: text, required: true}
steer package diff <2>: {takes: text, required: true}
steer package get: {does: command}
steer package get --all: {takes: nothing}
steer package get --output: {takes: choice, choices: [text, json], default: text}
steer package get --revision: {takes: integer}
steer package get -a: {takes: nothing}
steer package get -o: {takes: choice, choices: [text, json], default: text}
steer package get <1>: {takes: choice, choices: [values, manifest, notes, hooks, metadata, all], required: true}
steer package get <2>: {takes: text, required: true}
steer package history: {does: command}
steer package history --output: {takes: choice, choices: [text, json], default: text}
steer package history -o: {takes: choice, choices: [text, json], default: text}
steer package history <1>: {takes: text, required: true}
steer package install: {does: command}
steer package install --atomic: {takes: nothing}
steer package install --ca-file: {takes: file}
steer package install --cert-file: {takes: file}
steer package install --create-namespace: {takes: nothing}
steer package install --dependency-update: {takes: nothing}
steer package install --description: {takes: text}
steer package install --devel: {takes: nothing}
steer package install --disable-openapi-validation: {takes: nothing}
steer package install --dry-run: {takes: nothing}
steer package install --enable-dns: {takes: nothing}
steer package install --force: {takes: nothing}
steer package install --force-conflicts: {takes: nothing}
steer package install --force-replace: {takes: nothing}
steer package install --hide-notes: {takes: nothing}
steer package install --hide-secret: {takes: nothing}
steer package install --insecure-skip-tls-verify: {takes: nothing}
steer package install --key-file: {takes: file}
steer package install --keyring: {takes: text}
steer package install --labels: {takes: text, repeatable: true}
steer package install --no-hooks: {takes: nothing}
steer package install --output: {takes: choice, choices: [text, json], default: text}
steer package install --pass-credentials: {takes: nothing}
steer package install --password: {takes: text}
steer package install --plain-http: {takes: nothing}
steer package install --post-renderer: {takes: text}
steer package install --post-renderer-args: {takes: text, repeatable: true}
steer package install --render-subchart-notes: {takes: nothing}
steer package install --replace: {takes: nothing}
steer package install --repo: {takes: text}
steer package install --rollback-on-failure: {takes: nothing}
steer package install --server-side: {takes: choice, choices: ['true', 'false', auto], default: auto}
steer package install --set: {takes: text, repeatable: true}
steer package install --set-file: {takes: text, repeatable: true}
steer package install --set-json: {takes: text, repeatable: true}
steer package install --set-literal: {takes: text, repeatable: true}
steer package install --set-string: {takes: text, repeatable: true}
steer package install --skip-crds: {takes: nothing}
steer package install --skip-schema-validation: {takes: nothing}
steer package install --take-ownership: {takes: nothing}
steer package install --timeout: {takes: duration, default: 5m}
steer package install --username: {takes: text}
steer package install --values: {takes: text, repeatable: true}
steer package install --verify: {takes: nothing}
steer package install --version: {takes: text}
steer package install --wait: {takes: nothing}
steer package install --wait-for-jobs: {takes: nothing}
steer package install -f: {takes: text, repeatable: true}
steer package install -l: {takes: text, repeatable: true}
steer package install -o: {takes: choice, choices: [text, json], default: text}
steer package install <1>: {takes: text, required: true}
steer package install <2>: {takes: text, required: true}
steer package lint: {does: command}
steer package lint --kube-version: {takes: text}
steer package lint --output: {takes: choice, choices: [text, json], default: text}
steer package lint --quiet: {takes: nothing}
steer package lint --set: {takes: text, repeatable: true}
steer package lint --set-file: {takes: text, repeatable: true}
steer package lint --set-json: {takes: text, repeatable: true}
steer package lint --set-literal: {takes: text, repeatable: true}
steer package lint --set-string: {takes: text, repeatable: true}
steer package lint --skip-schema-validation: {takes: nothing}
steer package lint --strict: {takes: nothing}
steer package lint --values: {takes: text, repeatable: true}
steer package lint --with-subcharts: {takes: nothing}
steer package lint -f: {takes: text, repeatable: true}
steer package lint -o: {takes: choice, choices: [text, json], default: text}
steer package lint <1>: {takes: Path, default: .}
steer package list: {does: command}
steer package list --all-namespaces: {takes: nothing}
steer package list --filter: {takes: text}
steer package list --output: {takes: choice, choices: [text, json], default: text}
steer package list --short: {takes: nothing}
steer package list -A: {takes: nothing}
steer package list -f: {takes: text}
steer package list -o: {takes: choice, choices: [text, json], default: text}
steer package list -q: {takes: nothing}
steer package repo: {does: group}
steer package repo add: {does: command}
steer package repo add --ca-file: {takes: file}
steer package repo add --cert-file: {takes: file}
steer package repo add --insecure-skip-tls-verify: {takes: nothing}
steer package repo add --key-file: {takes: file}
steer package repo add --pass-credentials: {takes: nothing}
steer package repo add --password: {takes: text}
steer package repo add --password-stdin: {takes: nothing}
steer package repo add --username: {takes: text}
steer package repo add <1>: {takes: text, required: true}
steer package repo add <2>: {takes: text, required: true}
steer package repo list: {does: command}
steer package repo list --output: {takes: choice, choices: [text, json], default: text}
steer package repo list -o: {takes: choice, choices: [text, json], default: text}
steer package repo remove: {does: command}
steer package repo remove <1>: {takes: text, required: true}
steer package rollback: {does: command}
steer package rollback --cleanup-on-fail: {takes: nothing}
steer package rollback --dry-run: {takes: nothing}
steer package rollback --force: {takes: nothing}
steer package rollback --force-conflicts: {takes: nothing}
steer package rollback --force-replace: {takes: nothing}
steer package rollback --history-max: {takes: integer range, default: 10}
steer package rollback --ignore-missing-data: {takes: nothing}
steer package rollback --no-hooks: {takes: nothing}
steer package rollback --output: {takes: choice, choices: [text, json], default: text}
steer package rollback --server-side: {takes: choice, choices: ['true', 'false', auto], default: auto}
steer package rollback --timeout: {takes: duration, default: 5m}
steer package rollback --wait: {takes: nothing}
steer package rollback --wait-for-jobs: {takes: nothing}
steer package rollback -o: {takes: choice, choices: [text, json], default: text}
steer package rollback <1>: {takes: text, required: true}
steer package rollback <2>: {takes: integer}
steer package show: {does: command}
steer package show --ca-file: {takes: file}
steer package show --cert-file: {takes: file}
steer package show --devel: {takes: nothing}
steer package show --insecure-skip-tls-verify: {takes: nothing}
steer package show --key-file: {takes: file}
steer package show --keyring: {takes: text}
steer package show --output: {takes: choice, choices: [text, json], default: text}
steer package show --pass-credentials: {takes: nothing}
steer package show --password: {takes: text}
steer package show --plain-http: {takes: nothing}
steer package show --repo: {takes: text}
steer package show --username: {takes: text}
steer package show --verify: {takes: nothing}
steer package show --version: {takes: text}
steer package show -o: {takes: choice, choices: [text, json], default: text}
steer package show <1>: {takes: choice, choices: [values, chart, readme, crds, all], required: true}
steer package show <2>: {takes: text, required: true}
steer package status: {does: command}
steer package status --output: {takes: choice, choices: [text, json], default: text}
steer package status --revision: {takes: integer}
steer package status -o: {takes: choice, choices: [text, json], default: text}
steer package status <1>: {takes: text, required: true}
steer package template: {does: command}
steer package template --api-versions: {takes: text, repeatable: true}
steer package template --ca-file: {takes: file}
steer package template --cert-file: {takes: file}
steer package template --dependency-update: {takes: nothing}
steer package template --devel: {takes: nothing}
steer package template --enable-dns: {takes: nothing}
steer package template --include-crds: {takes: nothing}
steer package template --insecure-skip-tls-verify: {takes: nothing}
steer package template --is-upgrade: {takes: nothing}
steer package template --key-file: {takes: file}
steer package template --keyring: {takes: text}
steer package template --kube-version: {takes: text}
steer package template --no-hooks: {takes: nothing}
steer package template --output-dir: {takes: Path}
steer package template --pass-credentials: {takes: nothing}
steer package template --password: {takes: text}
steer package template --plain-http: {takes: nothing}
steer package template --release-name: {takes: nothing}
steer package template --repo: {takes: text}
steer package template --set: {takes: text, repeatable: true}
steer package template --set-file: {takes: text, repeatable: true}
steer package template --set-json: {takes: text, repeatable: true}
steer package template --set-literal: {takes: text, repeatable: true}
steer package template --set-string: {takes: text, repeatable: true}
steer package template --show-only: {takes: text, repeatable: true}
steer package template --skip-schema-validation: {takes: nothing}
steer package template --skip-tests: {takes: nothing}
steer package template --username: {takes: text}
steer package template --values: {takes: text, repeatable: true}
steer package template --verify: {takes: nothing}
steer package template --version: {takes: text}
steer package template -a: {takes: text, repeatable: true}
steer package template -f: {takes: text, repeatable: true}
steer package template -s: {takes: text, repeatable: true}
steer package template <1>: {takes: text, required: true}
steer package template <2>: {takes: text}
steer package test: {does: command}
steer package test --filter: {takes: text, repeatable: true}
steer package test --logs: {takes: nothing}
steer package test --output: {takes: choice, choices: [text, json], default: text}
steer package test --timeout: {takes: duration, default: 5m}
steer package test -o: {takes: choice, choices: [text, json], default: text}
steer package test <1>: {takes: text, required: true}
steer package uninstall: {does: command}
steer package uninstall --cascade: {takes: choice, choices: [background, foreground, orphan], default: background}
steer package uninstall --description: {takes: text}
steer package uninstall --dry-run: {takes: nothing}
steer package uninstall --ignore-not-found: {takes: nothing}
steer package uninstall --keep-history: {takes: nothing}
steer package uninstall --no-hooks: {takes: nothing}
steer package uninstall --output: {takes: choice, choices: [text, json], default: text}
steer package uninstall --timeout: {takes: duration, default: 5m}
steer package uninstall --wait: {takes: nothing}
steer package uninstall -o: {takes: choice, choices: [text, json], default: text}
steer package uninstall <1>: {takes: text, values: -1, required: true}
steer package upgrade: {does: command}
steer package upgrade --atomic: {takes: nothing}
steer package upgrade --ca-file: {takes: file}
steer package upgrade --cert-file: {takes: file}
steer package upgrade --cleanup-on-fail: {takes: nothing}
steer package upgrade --create-namespace: {takes: nothing}
steer package upgrade --dependency-update: {takes: nothing}
steer package upgrade --description: {takes: text}
steer package upgrade --devel: {takes: nothing}
steer package upgrade --disable-openapi-validation: {takes: nothing}
steer package upgrade --dry-run: {takes: nothing}
steer package upgrade --enable-dns: {takes: nothing}
steer package upgrade --force: {takes: nothing}
steer package upgrade --force-conflicts: {takes: nothing}
steer package upgrade --force-replace: {takes: nothing}
steer package upgrade --hide-notes: {takes: nothing}
steer package upgrade --hide-secret: {takes: nothing}
steer package upgrade --history-max: {takes: integer range, default: 10}
steer package upgrade --insecure-skip-tls-verify: {takes: nothing}
steer package upgrade --install: {takes: nothing}
steer package upgrade --key-file: {takes: file}
steer package upgrade --keyring: {takes: text}
steer package upgrade --labels: {takes: text, repeatable: true}
steer package upgrade --no-hooks: {takes: nothing}
steer package upgrade --output: {takes: choice, choices: [text, json], default: text}
steer package upgrade --pass-credentials: {takes: nothing}
steer package upgrade --password: {takes: text}
steer package upgrade --plain-http: {takes: nothing}
steer package upgrade --post-renderer: {takes: text}
steer package upgrade --post-renderer-args: {takes: text, repeatable: true}
steer package upgrade --render-subchart-notes: {takes: nothing}
steer package upgrade --repo: {takes: text}
steer package upgrade --reset-then-reuse-values: {takes: nothing}
steer package upgrade --reset-values: {takes: nothing}
steer package upgrade --reuse-values: {takes: nothing}
steer package upgrade --rollback-on-failure: {takes: nothing}
steer package upgrade --server-side: {takes: choice, choices: ['true', 'false', auto], default: auto}
steer package upgrade --set: {takes: text, repeatable: true}
steer package upgrade --set-file: {takes: text, repeatable: true}
steer package upgrade --set-json: {takes: text, repeatable: true}
steer package upgrade --set-literal: {takes: text, repeatable: true}
steer package upgrade --set-string: {takes: text, repeatable: true}
steer package upgrade --skip-crds: {takes: nothing}
steer package upgrade --skip-schema-validation: {takes: nothing}
steer package upgrade --take-ownership: {takes: nothing}
steer package upgrade --timeout: {takes: duration, default: 5m}
steer package upgrade --username: {takes: text}
steer package upgrade --values: {takes: text, repeatable: true}
steer package upgrade --verify: {takes: nothing}
steer package upgrade --version: {takes: text}
steer package upgrade --wait: {takes: nothing}
steer package upgrade --wait-for-jobs: {takes: nothing}
steer package upgrade -f: {takes: text, repeatable: true}
steer package upgrade -i: {takes: nothing}
steer package upgrade -l: {takes: text, repeatable: true}
steer package upgrade -o: {takes: choice, choices: [text, json], default: text}
steer package upgrade <1>: {takes: text, required: true}
steer package upgrade <2>: {takes: text, required: true}
steer patch: {does: command}
steer patch --allow-missing-template-keys: {takes: nothing, default: true}
steer patch --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer patch --field-manager: {takes: text, default: steer-patch}
steer patch --filename: {takes: text, repeatable: true}
steer patch --kustomize: {takes: text}
steer patch --no-allow-missing-template-keys: {takes: nothing, default: true}
steer patch --output: {takes: form}
steer patch --patch: {takes: text}
steer patch --patch-file: {takes: filename}
steer patch --recursive: {takes: nothing}
steer patch --show-managed-fields: {takes: nothing}
steer patch --subresource: {takes: text}
steer patch --template: {takes: text}
steer patch --type: {takes: text, default: strategic}
steer patch -R: {takes: nothing}
steer patch -f: {takes: text, repeatable: true}
steer patch -k: {takes: text}
steer patch -o: {takes: form}
steer patch -p: {takes: text}
steer patch <1>: {takes: text, values: -1}
steer policy: {does: group}
steer policy apply: {does: command}
steer policy apply --dry-run: {takes: nothing}
steer policy apply --memory: {takes: size, default: 256}
steer policy apply --name: {takes: text}
steer policy apply --output: {takes: choice, choices: [text, json, yaml], default: text}
steer policy apply --timeout: {takes: duration, default: 1.0}
steer policy apply -o: {takes: choice, choices: [text, json, yaml], default: text}
steer policy apply <1>: {takes: file, required: true}
steer port-forward: {does: command}
steer port-forward --address: {takes: text, default: localhost}
steer port-forward --pod-running-timeout: {takes: duration}
steer port-forward <1>: {takes: text, required: true}
steer port-forward <2>: {takes: text, values: -1}
steer replace: {does: command}
steer replace --allow-missing-template-keys: {takes: nothing, default: true}
steer replace --cascade: {takes: text, default: background}
steer replace --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer replace --field-manager: {takes: text, default: steer-replace}
steer replace --filename: {takes: text, repeatable: true}
steer replace --force: {takes: nothing}
steer replace --grace-period: {takes: duration}
steer replace --kustomize: {takes: text}
steer replace --no-allow-missing-template-keys: {takes: nothing, default: true}
steer replace --output: {takes: form}
steer replace --raw: {takes: text}
steer replace --recursive: {takes: nothing}
steer replace --save-config: {takes: nothing}
steer replace --show-managed-fields: {takes: nothing}
steer replace --subresource: {takes: choice, choices: [status, scale]}
steer replace --template: {takes: text}
steer replace --timeout: {takes: duration}
steer replace --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer replace -R: {takes: nothing}
steer replace -f: {takes: text, repeatable: true}
steer replace -k: {takes: text}
steer replace -o: {takes: form}
steer replay: {does: command}
steer replay --debug: {takes: integer}
steer replay --decisions: {takes: nothing}
steer replay --output: {takes: choice, choices: [text, json], default: text}
steer replay -o: {takes: choice, choices: [text, json], default: text}
steer replay <1>: {takes: file, required: true}
steer report: {does: command}
steer report --include-values: {takes: nothing}
steer report --output: {takes: choice, choices: [text, json, yaml], default: text}
steer report --since: {takes: text}
steer report -o: {takes: choice, choices: [text, json, yaml], default: text}
steer report <1>: {takes: file, default: steersman-report.gz}
steer rollout: {does: group}
steer rollout history: {does: command}
steer rollout history --all: {takes: nothing}
steer rollout history --all-namespaces: {takes: nothing}
steer rollout history --allow-missing-template-keys: {takes: nothing, default: true}
steer rollout history --field-selector: {takes: text}
steer rollout history --filename: {takes: text, repeatable: true}
steer rollout history --kustomize: {takes: text}
steer rollout history --no-allow-missing-template-keys: {takes: nothing, default: true}
steer rollout history --output: {takes: form}
steer rollout history --recursive: {takes: nothing}
steer rollout history --revision: {takes: integer}
steer rollout history --selector: {takes: text}
steer rollout history --show-managed-fields: {takes: nothing}
steer rollout history --template: {takes: text}
steer rollout history -A: {takes: nothing}
steer rollout history -R: {takes: nothing}
steer rollout history -f: {takes: text, repeatable: true}
steer rollout history -k: {takes: text}
steer rollout history -l: {takes: text}
steer rollout history -o: {takes: form}
steer rollout history <1>: {takes: text, values: -1}
steer rollout pause: {does: command}
steer rollout pause --all: {takes: nothing}
steer rollout pause --all-namespaces: {takes: nothing}
steer rollout pause --allow-missing-template-keys: {takes: nothing, default: true}
steer rollout pause --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer rollout pause --field-manager: {takes: text, default: steer-rollout}
steer rollout pause --field-selector: {takes: text}
steer rollout pause --filename: {takes: text, repeatable: true}
steer rollout pause --kustomize: {takes: text}
steer rollout pause --no-allow-missing-template-keys: {takes: nothing, default: true}
steer rollout pause --output: {takes: form}
steer rollout pause --recursive: {takes: nothing}
steer rollout pause --selector: {takes: text}
steer rollout pause --show-managed-fields: {takes: nothing}
steer rollout pause --template: {takes: text}
steer rollout pause -A: {takes: nothing}
steer rollout pause -R: {takes: nothing}
steer rollout pause -f: {takes: text, repeatable: true}
steer rollout pause -k: {takes: text}
steer rollout pause -l: {takes: text}
steer rollout pause -o: {takes: form}
steer rollout pause <1>: {takes: text, values: -1}
steer rollout restart: {does: command}
steer rollout restart --all: {takes: nothing}
steer rollout restart --all-namespaces: {takes: nothing}
steer rollout restart --allow-missing-template-keys: {takes: nothing, default: true}
steer rollout restart --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer rollout restart --field-manager: {takes: text, default: steer-rollout}
steer rollout restart --field-selector: {takes: text}
steer rollout restart --filename: {takes: text, repeatable: true}
steer rollout restart --kustomize: {takes: text}
steer rollout restart --no-allow-missing-template-keys: {takes: nothing, default: true}
steer rollout restart --output: {takes: form}
steer rollout restart --recursive: {takes: nothing}
steer rollout restart --selector: {takes: text}
steer rollout restart --show-managed-fields: {takes: nothing}
steer rollout restart --template: {takes: text}
steer rollout restart -A: {takes: nothing}
steer rollout restart -R: {takes: nothing}
steer rollout restart -f: {takes: text, repeatable: true}
steer rollout restart -k: {takes: text}
steer rollout restart -l: {takes: text}
steer rollout restart -o: {takes: form}
steer rollout restart <1>: {takes: text, values: -1}
steer rollout resume: {does: command}
steer rollout resume --all: {takes: nothing}
steer rollout resume --all-namespaces: {takes: nothing}
steer rollout resume --allow-missing-template-keys: {takes: nothing, default: true}
steer rollout resume --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer rollout resume --field-manager: {takes: text, default: steer-rollout}
steer rollout resume --field-selector: {takes: text}
steer rollout resume --filename: {takes: text, repeatable: true}
steer rollout resume --kustomize: {takes: text}
steer rollout resume --no-allow-missing-template-keys: {takes: nothing, default: true}
steer rollout resume --output: {takes: form}
steer rollout resume --recursive: {takes: nothing}
steer rollout resume --selector: {takes: text}
steer rollout resume --show-managed-fields: {takes: nothing}
steer rollout resume --template: {takes: text}
steer rollout resume -A: {takes: nothing}
steer rollout resume -R: {takes: nothing}
steer rollout resume -f: {takes: text, repeatable: true}
steer rollout resume -k: {takes: text}
steer rollout resume -l: {takes: text}
steer rollout resume -o: {takes: form}
steer rollout resume <1>: {takes: text, values: -1}
steer rollout status: {does: command}
steer rollout status --all: {takes: nothing}
steer rollout status --all-namespaces: {takes: nothing}
steer rollout status --field-selector: {takes: text}
steer rollout status --filename: {takes: text, repeatable: true}
steer rollout status --kustomize: {takes: text}
steer rollout status --no-watch: {takes: nothing, default: true}
steer rollout status --recursive: {takes: nothing}
steer rollout status --revision: {takes: integer}
steer rollout status --selector: {takes: text}
steer rollout status --timeout: {takes: duration}
steer rollout status --watch: {takes: nothing, default: true}
steer rollout status -A: {takes: nothing}
steer rollout status -R: {takes: nothing}
steer rollout status -f: {takes: text, repeatable: true}
steer rollout status -k: {takes: text}
steer rollout status -l: {takes: text}
steer rollout status -w: {takes: nothing, default: true}
steer rollout status <1>: {takes: text, values: -1}
steer rollout undo: {does: command}
steer rollout undo --all: {takes: nothing}
steer rollout undo --all-namespaces: {takes: nothing}
steer rollout undo --allow-missing-template-keys: {takes: nothing, default: true}
steer rollout undo --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer rollout undo --field-manager: {takes: text, default: steer-rollout}
steer rollout undo --field-selector: {takes: text}
steer rollout undo --filename: {takes: text, repeatable: true}
steer rollout undo --kustomize: {takes: text}
steer rollout undo --no-allow-missing-template-keys: {takes: nothing, default: true}
steer rollout undo --output: {takes: form}
steer rollout undo --recursive: {takes: nothing}
steer rollout undo --selector: {takes: text}
steer rollout undo --show-managed-fields: {takes: nothing}
steer rollout undo --template: {takes: text}
steer rollout undo --to-revision: {takes: integer}
steer rollout undo -A: {takes: nothing}
steer rollout undo -R: {takes: nothing}
steer rollout undo -f: {takes: text, repeatable: true}
steer rollout undo -k: {takes: text}
steer rollout undo -l: {takes: text}
steer rollout undo -o: {takes: form}
steer rollout undo <1>: {takes: text, values: -1}
steer run: {does: command}
steer run --allow-missing-template-keys: {takes: nothing, default: true}
steer run --annotations: {takes: text, repeatable: true}
steer run --attach: {takes: nothing}
steer run --cascade: {takes: text, default: background}
steer run --command: {takes: nothing}
steer run --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer run --env: {takes: text, repeatable: true}
steer run --expose: {takes: nothing}
steer run --field-manager: {takes: text, default: steer-run}
steer run --force: {takes: nothing}
steer run --grace-period: {takes: duration}
steer run --image: {takes: text, required: true}
steer run --image-pull-policy: {takes: text}
steer run --labels: {takes: text}
steer run --leave-stdin-open: {takes: nothing}
steer run --no-allow-missing-template-keys: {takes: nothing, default: true}
steer run --no-attach: {takes: nothing}
steer run --no-wait: {takes: nothing, default: true}
steer run --output: {takes: form}
steer run --overrides: {takes: text}
steer run --pod-running-timeout: {takes: duration, default: 60.0}
steer run --port: {takes: integer}
steer run --privileged: {takes: nothing}
steer run --quiet: {takes: nothing}
steer run --restart: {takes: text, default: Always}
steer run --rm: {takes: nothing}
steer run --save-config: {takes: nothing}
steer run --show-managed-fields: {takes: nothing}
steer run --stdin: {takes: nothing}
steer run --template: {takes: text}
steer run --timeout: {takes: duration}
steer run --tty: {takes: nothing}
steer run --wait: {takes: nothing, default: true}
steer run -i: {takes: nothing}
steer run -l: {takes: text}
steer run -o: {takes: form}
steer run -q: {takes: nothing}
steer run -t: {takes: nothing}
steer run <1>: {takes: text, values: -1}
steer scale: {does: command}
steer scale --all: {takes: nothing}
steer scale --all-namespaces: {takes: nothing}
steer scale --allow-missing-template-keys: {takes: nothing, default: true}
steer scale --current-replicas: {takes: integer, default: -1}
steer scale --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer scale --field-manager: {takes: text, default: steer-scale}
steer scale --field-selector: {takes: text}
steer scale --filename: {takes: text, repeatable: true}
steer scale --kustomize: {takes: text}
steer scale --no-allow-missing-template-keys: {takes: nothing, default: true}
steer scale --output: {takes: form}
steer scale --recursive: {takes: nothing}
steer scale --replicas: {takes: integer, required: true}
steer scale --resource-version: {takes: text}
steer scale --selector: {takes: text}
steer scale --show-managed-fields: {takes: nothing}
steer scale --template: {takes: text}
steer scale --timeout: {takes: duration}
steer scale -A: {takes: nothing}
steer scale -R: {takes: nothing}
steer scale -f: {takes: text, repeatable: true}
steer scale -k: {takes: text}
steer scale -l: {takes: text}
steer scale -o: {takes: form}
steer scale <1>: {takes: text, values: -1}
steer set: {does: group}
steer set env: {does: command}
steer set env --all: {takes: nothing}
steer set env --all-namespaces: {takes: nothing}
steer set env --allow-missing-template-keys: {takes: nothing, default: true}
steer set env --containers: {takes: text, default: '*'}
steer set env --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer set env --env: {takes: text, repeatable: true}
steer set env --field-manager: {takes: text, default: steer-set}
steer set env --field-selector: {takes: text}
steer set env --filename: {takes: text, repeatable: true}
steer set env --from: {takes: text}
steer set env --keys: {takes: text, repeatable: true}
steer set env --kustomize: {takes: text}
steer set env --list: {takes: nothing}
steer set env --local: {takes: nothing}
steer set env --no-allow-missing-template-keys: {takes: nothing, default: true}
steer set env --no-overwrite: {takes: nothing, default: true}
steer set env --output: {takes: form}
steer set env --overwrite: {takes: nothing, default: true}
steer set env --prefix: {takes: text}
steer set env --recursive: {takes: nothing}
steer set env --resolve: {takes: nothing}
steer set env --selector: {takes: text}
steer set env --show-managed-fields: {takes: nothing}
steer set env --template: {takes: text}
steer set env -A: {takes: nothing}
steer set env -R: {takes: nothing}
steer set env -c: {takes: text, default: '*'}
steer set env -e: {takes: text, repeatable: true}
steer set env -f: {takes: text, repeatable: true}
steer set env -k: {takes: text}
steer set env -l: {takes: text}
steer set env -o: {takes: form}
steer set env <1>: {takes: text, values: -1}
steer set image: {does: command}
steer set image --all: {takes: nothing}
steer set image --all-namespaces: {takes: nothing}
steer set image --allow-missing-template-keys: {takes: nothing, default: true}
steer set image --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer set image --field-manager: {takes: text, default: steer-set}
steer set image --field-selector: {takes: text}
steer set image --filename: {takes: text, repeatable: true}
steer set image --kustomize: {takes: text}
steer set image --local: {takes: nothing}
steer set image --no-allow-missing-template-keys: {takes: nothing, default: true}
steer set image --output: {takes: form}
steer set image --recursive: {takes: nothing}
steer set image --selector: {takes: text}
steer set image --show-managed-fields: {takes: nothing}
steer set image --template: {takes: text}
steer set image -A: {takes: nothing}
steer set image -R: {takes: nothing}
steer set image -f: {takes: text, repeatable: true}
steer set image -k: {takes: text}
steer set image -l: {takes: text}
steer set image -o: {takes: form}
steer set image <1>: {takes: text, values: -1, required: true}
steer set quota: {does: command}
steer set quota --allow-missing-template-keys: {takes: nothing, default: true}
steer set quota --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer set quota --field-manager: {takes: text, default: steer-set}
steer set quota --hard: {takes: text, required: true}
steer set quota --no-allow-missing-template-keys: {takes: nothing, default: true}
steer set quota --output: {takes: form}
steer set quota --show-managed-fields: {takes: nothing}
steer set quota --template: {takes: text}
steer set quota -o: {takes: form}
steer set quota <1>: {takes: text, required: true}
steer set resources: {does: command}
steer set resources --all: {takes: nothing}
steer set resources --all-namespaces: {takes: nothing}
steer set resources --allow-missing-template-keys: {takes: nothing, default: true}
steer set resources --containers: {takes: text, default: '*'}
steer set resources --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer set resources --field-manager: {takes: text, default: steer-set}
steer set resources --field-selector: {takes: text}
steer set resources --filename: {takes: text, repeatable: true}
steer set resources --kustomize: {takes: text}
steer set resources --limits: {takes: text}
steer set resources --local: {takes: nothing}
steer set resources --no-allow-missing-template-keys: {takes: nothing, default: true}
steer set resources --output: {takes: form}
steer set resources --recursive: {takes: nothing}
steer set resources --requests: {takes: text}
steer set resources --selector: {takes: text}
steer set resources --show-managed-fields: {takes: nothing}
steer set resources --template: {takes: text}
steer set resources -A: {takes: nothing}
steer set resources -R: {takes: nothing}
steer set resources -c: {takes: text, default: '*'}
steer set resources -f: {takes: text, repeatable: true}
steer set resources -k: {takes: text}
steer set resources -l: {takes: text}
steer set resources -o: {takes: form}
steer set resources <1>: {takes: text, values: -1}
steer set selector: {does: command}
steer set selector --all: {takes: nothing}
steer set selector --all-namespaces: {takes: nothing}
steer set selector --allow-missing-template-keys: {takes: nothing, default: true}
steer set selector --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer set selector --field-manager: {takes: text, default: steer-set}
steer set selector --field-selector: {takes: text}
steer set selector --filename: {takes: text, repeatable: true}
steer set selector --kustomize: {takes: text}
steer set selector --local: {takes: nothing}
steer set selector --no-allow-missing-template-keys: {takes: nothing, default: true}
steer set selector --output: {takes: form}
steer set selector --recursive: {takes: nothing}
steer set selector --resource-version: {takes: text}
steer set selector --selector: {takes: text}
steer set selector --show-managed-fields: {takes: nothing}
steer set selector --template: {takes: text}
steer set selector -A: {takes: nothing}
steer set selector -R: {takes: nothing}
steer set selector -f: {takes: text, repeatable: true}
steer set selector -k: {takes: text}
steer set selector -l: {takes: text}
steer set selector -o: {takes: form}
steer set selector <1>: {takes: text, values: -1, required: true}
steer set serviceaccount: {does: command}
steer set serviceaccount --all: {takes: nothing}
steer set serviceaccount --all-namespaces: {takes: nothing}
steer set serviceaccount --allow-missing-template-keys: {takes: nothing, default: true}
steer set serviceaccount --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer set serviceaccount --field-manager: {takes: text, default: steer-set}
steer set serviceaccount --field-selector: {takes: text}
steer set serviceaccount --filename: {takes: text, repeatable: true}
steer set serviceaccount --kustomize: {takes: text}
steer set serviceaccount --local: {takes: nothing}
steer set serviceaccount --no-allow-missing-template-keys: {takes: nothing, default: true}
steer set serviceaccount --output: {takes: form}
steer set serviceaccount --recursive: {takes: nothing}
steer set serviceaccount --selector: {takes: text}
steer set serviceaccount --show-managed-fields: {takes: nothing}
steer set serviceaccount --template: {takes: text}
steer set serviceaccount -A: {takes: nothing}
steer set serviceaccount -R: {takes: nothing}
steer set serviceaccount -f: {takes: text, repeatable: true}
steer set serviceaccount -k: {takes: text}
steer set serviceaccount -l: {takes: text}
steer set serviceaccount -o: {takes: form}
steer set serviceaccount <1>: {takes: text, values: -1, required: true}
steer set subject: {does: command}
steer set subject --all: {takes: nothing}
steer set subject --all-namespaces: {takes: nothing}
steer set subject --allow-missing-template-keys: {takes: nothing, default: true}
steer set subject --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer set subject --field-manager: {takes: text, default: steer-set}
steer set subject --field-selector: {takes: text}
steer set subject --filename: {takes: text, repeatable: true}
steer set subject --group: {takes: text, repeatable: true}
steer set subject --kustomize: {takes: text}
steer set subject --local: {takes: nothing}
steer set subject --no-allow-missing-template-keys: {takes: nothing, default: true}
steer set subject --output: {takes: form}
steer set subject --recursive: {takes: nothing}
steer set subject --selector: {takes: text}
steer set subject --serviceaccount: {takes: text, repeatable: true}
steer set subject --show-managed-fields: {takes: nothing}
steer set subject --template: {takes: text}
steer set subject --user: {takes: text, repeatable: true}
steer set subject -A: {takes: nothing}
steer set subject -R: {takes: nothing}
steer set subject -f: {takes: text, repeatable: true}
steer set subject -k: {takes: text}
steer set subject -l: {takes: text}
steer set subject -o: {takes: form}
steer set subject <1>: {takes: text, values: -1}
steer taint: {does: command}
steer taint --all: {takes: nothing}
steer taint --allow-missing-template-keys: {takes: nothing, default: true}
steer taint --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer taint --field-manager: {takes: text, default: steer-taint}
steer taint --no-allow-missing-template-keys: {takes: nothing, default: true}
steer taint --output: {takes: form}
steer taint --overwrite: {takes: nothing}
steer taint --selector: {takes: text}
steer taint --show-managed-fields: {takes: nothing}
steer taint --template: {takes: text}
steer taint --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer taint -l: {takes: text}
steer taint -o: {takes: form}
steer taint <1>: {takes: text, values: -1, required: true}
steer test-cluster: {does: command}
steer test-cluster --filename: {takes: text, repeatable: true}
steer test-cluster --kustomize: {takes: text}
steer test-cluster --nodes: {takes: integer range, default: 1}
steer test-cluster --probe-delays: {takes: nothing}
steer test-cluster --recursive: {takes: nothing}
steer test-cluster --system-pod: {takes: nothing}
steer test-cluster -R: {takes: nothing}
steer test-cluster -f: {takes: text, repeatable: true}
steer test-cluster -k: {takes: text}
steer test-cluster <1>: {takes: text, values: -1}
steer token: {does: group}
steer token create: {does: command}
steer token create --control: {takes: nothing}
steer token create --description: {takes: text}
steer token create --output: {takes: choice, choices: [text, json, yaml], default: text}
steer token create --ttl: {takes: duration, default: 24h}
steer token create --uses: {takes: integer}
steer token create -o: {takes: choice, choices: [text, json, yaml], default: text}
steer token list: {does: command}
steer token list --output: {takes: choice, choices: [text, json, yaml], default: text}
steer token list -o: {takes: choice, choices: [text, json, yaml], default: text}
steer token revoke: {does: command}
steer token revoke --output: {takes: choice, choices: [text, json, yaml], default: text}
steer token revoke -o: {takes: choice, choices: [text, json, yaml], default: text}
steer token revoke <1>: {takes: text, required: true}
steer top: {does: group}
steer top node: {does: command}
steer top node --no-headers: {takes: nothing}
steer top node --selector: {takes: text}
steer top node --show-capacity: {takes: nothing}
steer top node --sort-by: {takes: choice, choices: [cpu, memory]}
steer top node -l: {takes: text}
steer top node <1>: {takes: text}
steer top nodes: {does: command}
steer top nodes --no-headers: {takes: nothing}
steer top nodes --selector: {takes: text}
steer top nodes --show-capacity: {takes: nothing}
steer top nodes --sort-by: {takes: choice, choices: [cpu, memory]}
steer top nodes -l: {takes: text}
steer top nodes <1>: {takes: text}
steer top pod: {does: command}
steer top pod --all-namespaces: {takes: nothing}
steer top pod --containers: {takes: nothing}
steer top pod --field-selector: {takes: text}
steer top pod --no-headers: {takes: nothing}
steer top pod --selector: {takes: text}
steer top pod --sort-by: {takes: choice, choices: [cpu, memory]}
steer top pod --sum: {takes: nothing}
steer top pod -A: {takes: nothing}
steer top pod -l: {takes: text}
steer top pod <1>: {takes: text}
steer top pods: {does: command}
steer top pods --all-namespaces: {takes: nothing}
steer top pods --containers: {takes: nothing}
steer top pods --field-selector: {takes: text}
steer top pods --no-headers: {takes: nothing}
steer top pods --selector: {takes: text}
steer top pods --sort-by: {takes: choice, choices: [cpu, memory]}
steer top pods --sum: {takes: nothing}
steer top pods -A: {takes: nothing}
steer top pods -l: {takes: text}
steer top pods <1>: {takes: text}
steer trace: {does: command}
steer trace --output: {takes: choice, choices: [text, json, yaml], default: text}
steer trace -o: {takes: choice, choices: [text, json, yaml], default: text}
steer trace <1>: {takes: text, values: -1}
steer ui: {does: command}
steer ui --no-open: {takes: nothing, default: true}
steer ui --open: {takes: nothing, default: true}
steer ui --output: {takes: choice, choices: [text, json]}
steer ui --port: {takes: integer range}
steer ui --read-only: {takes: nothing}
steer ui -o: {takes: choice, choices: [text, json]}
steer uncordon: {does: command}
steer uncordon --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer uncordon --selector: {takes: text}
steer uncordon -l: {takes: text}
steer uncordon <1>: {takes: text, values: -1}
steer undo: {does: command}
steer undo --dry-run: {takes: nothing}
steer undo --output: {takes: choice, choices: [text, json, yaml], default: text}
steer undo --partial: {takes: nothing}
steer undo --yes: {takes: nothing}
steer undo -o: {takes: choice, choices: [text, json, yaml], default: text}
steer undo -y: {takes: nothing}
steer undo <1>: {takes: text, values: -1}
steer user: {does: group}
steer user add: {does: command}
steer user add --cluster-wide: {takes: nothing}
steer user add --file: {takes: file}
steer user add --group: {takes: text, repeatable: true}
steer user add --no-certificate: {takes: nothing}
steer user add --output: {takes: choice, choices: [json, yaml], default: yaml}
steer user add --role: {takes: text, repeatable: true}
steer user add --server: {takes: text}
steer user add --ttl: {takes: duration}
steer user add -o: {takes: choice, choices: [json, yaml], default: yaml}
steer user add <1>: {takes: text, required: true}
steer user list: {does: command}
steer user list --output: {takes: choice, choices: [text, json, yaml], default: text}
steer user list -o: {takes: choice, choices: [text, json, yaml], default: text}
steer user revoke: {does: command}
steer user revoke --certificate: {takes: file}
steer user revoke --keep: {takes: file}
steer user revoke --output: {takes: choice, choices: [text, json, yaml], default: text}
steer user revoke -o: {takes: choice, choices: [text, json, yaml], default: text}
steer user revoke <1>: {takes: text, required: true}
steer version: {does: command}
steer version --client: {takes: nothing}
steer version --output: {takes: choice, choices: [text, json, yaml], default: text}
steer version -o: {takes: choice, choices: [text, json, yaml], default: text}
steer volume: {does: group}
steer volume accept-loss: {does: command}
steer volume accept-loss --output: {takes: choice, choices: [text, json, yaml], default: text}
steer volume accept-loss --to: {takes: text}
steer volume accept-loss -o: {takes: choice, choices: [text, json, yaml], default: text}
steer volume accept-loss <1>: {takes: text, required: true}
steer volume adopt: {does: command}
steer volume adopt --claim: {takes: text}
steer volume adopt --node: {takes: text}
steer volume adopt --output: {takes: choice, choices: [text, json, yaml], default: text}
steer volume adopt --size: {takes: text}
steer volume adopt -o: {takes: choice, choices: [text, json, yaml], default: text}
steer volume adopt <1>: {takes: text, required: true}
steer volume check-removal: {does: command}
steer volume check-removal --output: {takes: choice, choices: [text, json, yaml], default: text}
steer volume check-removal -o: {takes: choice, choices: [text, json, yaml], default: text}
steer volume check-removal <1>: {takes: text, required: true}
steer volume delete: {does: command}
steer volume delete --node: {takes: text}
steer volume delete --output: {takes: choice, choices: [text, json, yaml], default: text}
steer volume delete --yes: {takes: nothing}
steer volume delete -o: {takes: choice, choices: [text, json, yaml], default: text}
steer volume delete -y: {takes: nothing}
steer volume delete <1>: {takes: text, required: true}
steer volume list: {does: command}
steer volume list --node: {takes: text}
steer volume list --output: {takes: choice, choices: [text, json, yaml], default: text}
steer volume list -o: {takes: choice, choices: [text, json, yaml], default: text}
steer volume move: {does: command}
steer volume move --class: {takes: text}
steer volume move --from: {takes: text}
steer volume move --output: {takes: choice, choices: [text, json, yaml], default: text}
steer volume move --size: {takes: text}
steer volume move --to: {takes: text}
steer volume move -o: {takes: choice, choices: [text, json, yaml], default: text}
steer volume move <1>: {takes: text, values: -1}
steer volume restore: {does: command}
steer volume restore --claim: {takes: text}
steer volume restore --output: {takes: choice, choices: [text, json, yaml], default: text}
steer volume restore -o: {takes: choice, choices: [text, json, yaml], default: text}
steer volume restore <1>: {takes: text, required: true}
steer volume trash: {does: command}
steer volume trash --output: {takes: choice, choices: [text, json, yaml], default: text}
steer volume trash --period: {takes: text}
steer volume trash -o: {takes: choice, choices: [text, json, yaml], default: text}
steer wait: {does: command}
steer wait --all: {takes: nothing}
steer wait --all-namespaces: {takes: nothing}
steer wait --allow-missing-template-keys: {takes: nothing, default: true}
steer wait --field-selector: {takes: text}
steer wait --filename: {takes: text, repeatable: true}
steer wait --for: {takes: text, required: true}
steer wait --kustomize: {takes: text}
steer wait --no-allow-missing-template-keys: {takes: nothing, default: true}
steer wait --output: {takes: form}
steer wait --recursive: {takes: nothing}
steer wait --selector: {takes: text}
steer wait --show-managed-fields: {takes: nothing}
steer wait --template: {takes: text}
steer wait --timeout: {takes: duration, default: 30s}
steer wait -A: {takes: nothing}
steer wait -R: {takes: nothing}
steer wait -f: {takes: text, repeatable: true}
steer wait -k: {takes: text}
steer wait -l: {takes: text}
steer wait -o: {takes: form}
steer wait <1>: {takes: text, values: -1}
steer whatif: {does: group}
steer whatif --output: {takes: choice, choices: [text, json, yaml], default: text}
steer whatif -o: {takes: choice, choices: [text, json, yaml], default: text}
steer whatif annotate: {does: command}
steer whatif annotate --all: {takes: nothing}
steer whatif annotate --all-namespaces: {takes: nothing}
steer whatif annotate --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif annotate --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif annotate --field-manager: {takes: text, default: steer-annotation}
steer whatif annotate --field-selector: {takes: text}
steer whatif annotate --filename: {takes: text, repeatable: true}
steer whatif annotate --kustomize: {takes: text}
steer whatif annotate --list: {takes: nothing}
steer whatif annotate --local: {takes: nothing}
steer whatif annotate --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif annotate --output: {takes: form}
steer whatif annotate --overwrite: {takes: nothing}
steer whatif annotate --recursive: {takes: nothing}
steer whatif annotate --resource-version: {takes: text}
steer whatif annotate --selector: {takes: text}
steer whatif annotate --show-managed-fields: {takes: nothing}
steer whatif annotate --template: {takes: text}
steer whatif annotate -A: {takes: nothing}
steer whatif annotate -R: {takes: nothing}
steer whatif annotate -f: {takes: text, repeatable: true}
steer whatif annotate -k: {takes: text}
steer whatif annotate -l: {takes: text}
steer whatif annotate -o: {takes: form}
steer whatif annotate <1>: {takes: text, values: -1}
steer whatif apply: {does: group}
steer whatif apply --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif apply --cascade: {takes: text, default: background}
steer whatif apply --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif apply --field-manager: {takes: text, default: steer}
steer whatif apply --filename: {takes: text, repeatable: true}
steer whatif apply --force: {takes: nothing}
steer whatif apply --force-conflicts: {takes: nothing}
steer whatif apply --grace-period: {takes: duration}
steer whatif apply --kustomize: {takes: text}
steer whatif apply --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif apply --no-overwrite: {takes: nothing, default: true}
steer whatif apply --output: {takes: form}
steer whatif apply --overwrite: {takes: nothing, default: true}
steer whatif apply --recursive: {takes: nothing}
steer whatif apply --selector: {takes: text}
steer whatif apply --server-side: {takes: nothing}
steer whatif apply --show-managed-fields: {takes: nothing}
steer whatif apply --subresource: {takes: choice, choices: [status, scale]}
steer whatif apply --template: {takes: text}
steer whatif apply --timeout: {takes: duration}
steer whatif apply --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif apply -R: {takes: nothing}
steer whatif apply -f: {takes: text, repeatable: true}
steer whatif apply -k: {takes: text}
steer whatif apply -l: {takes: text}
steer whatif apply -o: {takes: form}
steer whatif apply edit-last-applied: {does: command}
steer whatif apply edit-last-applied --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif apply edit-last-applied --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif apply edit-last-applied --field-manager: {takes: text, default: steer-apply}
steer whatif apply edit-last-applied --filename: {takes: text, repeatable: true}
steer whatif apply edit-last-applied --kustomize: {takes: text}
steer whatif apply edit-last-applied --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif apply edit-last-applied --no-windows-line-endings: {takes: nothing}
steer whatif apply edit-last-applied --output: {takes: form}
steer whatif apply edit-last-applied --recursive: {takes: nothing}
steer whatif apply edit-last-applied --show-managed-fields: {takes: nothing}
steer whatif apply edit-last-applied --template: {takes: text}
steer whatif apply edit-last-applied --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif apply edit-last-applied --windows-line-endings: {takes: nothing}
steer whatif apply edit-last-applied -R: {takes: nothing}
steer whatif apply edit-last-applied -f: {takes: text, repeatable: true}
steer whatif apply edit-last-applied -k: {takes: text}
steer whatif apply edit-last-applied -o: {takes: form}
steer whatif apply edit-last-applied <1>: {takes: text, values: -1}
steer whatif apply set-last-applied: {does: command}
steer whatif apply set-last-applied --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif apply set-last-applied --create-annotation: {takes: nothing}
steer whatif apply set-last-applied --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif apply set-last-applied --field-manager: {takes: text, default: steer-apply}
steer whatif apply set-last-applied --filename: {takes: text, repeatable: true}
steer whatif apply set-last-applied --kustomize: {takes: text}
steer whatif apply set-last-applied --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif apply set-last-applied --output: {takes: form}
steer whatif apply set-last-applied --recursive: {takes: nothing}
steer whatif apply set-last-applied --show-managed-fields: {takes: nothing}
steer whatif apply set-last-applied --template: {takes: text}
steer whatif apply set-last-applied -R: {takes: nothing}
steer whatif apply set-last-applied -f: {takes: text, repeatable: true}
steer whatif apply set-last-applied -k: {takes: text}
steer whatif apply set-last-applied -o: {takes: form}
steer whatif apply view-last-applied: {does: command}
steer whatif apply view-last-applied --all: {takes: nothing}
steer whatif apply view-last-applied --filename: {takes: text, repeatable: true}
steer whatif apply view-last-applied --kustomize: {takes: text}
steer whatif apply view-last-applied --output: {takes: choice, choices: [json, yaml], default: yaml}
steer whatif apply view-last-applied --recursive: {takes: nothing}
steer whatif apply view-last-applied --selector: {takes: text}
steer whatif apply view-last-applied -R: {takes: nothing}
steer whatif apply view-last-applied -f: {takes: text, repeatable: true}
steer whatif apply view-last-applied -k: {takes: text}
steer whatif apply view-last-applied -l: {takes: text}
steer whatif apply view-last-applied -o: {takes: choice, choices: [json, yaml], default: yaml}
steer whatif apply view-last-applied <1>: {takes: text, values: -1}
steer whatif autoscale: {does: command}
steer whatif autoscale --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif autoscale --cpu: {takes: text}
steer whatif autoscale --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif autoscale --field-manager: {takes: text, default: steer-autoscale}
steer whatif autoscale --filename: {takes: text, repeatable: true}
steer whatif autoscale --kustomize: {takes: text}
steer whatif autoscale --max: {takes: integer range, required: true}
steer whatif autoscale --memory: {takes: text}
steer whatif autoscale --min: {takes: integer, default: -1}
steer whatif autoscale --name: {takes: text}
steer whatif autoscale --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif autoscale --output: {takes: form}
steer whatif autoscale --recursive: {takes: nothing}
steer whatif autoscale --save-config: {takes: nothing}
steer whatif autoscale --show-managed-fields: {takes: nothing}
steer whatif autoscale --template: {takes: text}
steer whatif autoscale -R: {takes: nothing}
steer whatif autoscale -f: {takes: text, repeatable: true}
steer whatif autoscale -k: {takes: text}
steer whatif autoscale -o: {takes: form}
steer whatif autoscale <1>: {takes: text, values: -1}
steer whatif cordon: {does: command}
steer whatif cordon --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif cordon --selector: {takes: text}
steer whatif cordon -l: {takes: text}
steer whatif cordon <1>: {takes: text, values: -1}
steer whatif create: {does: group}
steer whatif create --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create --edit: {takes: nothing}
steer whatif create --field-manager: {takes: text, default: steer-create}
steer whatif create --filename: {takes: text, repeatable: true}
steer whatif create --kustomize: {takes: text}
steer whatif create --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create --no-windows-line-endings: {takes: nothing}
steer whatif create --output: {takes: form}
steer whatif create --raw: {takes: text}
steer whatif create --recursive: {takes: nothing}
steer whatif create --save-config: {takes: nothing}
steer whatif create --selector: {takes: text}
steer whatif create --show-managed-fields: {takes: nothing}
steer whatif create --template: {takes: text}
steer whatif create --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create --windows-line-endings: {takes: nothing}
steer whatif create -R: {takes: nothing}
steer whatif create -f: {takes: text, repeatable: true}
steer whatif create -k: {takes: text}
steer whatif create -l: {takes: text}
steer whatif create -o: {takes: form}
steer whatif create clusterrole: {does: command}
steer whatif create clusterrole --aggregation-rule: {takes: text}
steer whatif create clusterrole --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create clusterrole --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create clusterrole --field-manager: {takes: text, default: steer-create}
steer whatif create clusterrole --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create clusterrole --non-resource-url: {takes: text, repeatable: true}
steer whatif create clusterrole --output: {takes: form}
steer whatif create clusterrole --resource: {takes: text, repeatable: true}
steer whatif create clusterrole --resource-name: {takes: text, repeatable: true}
steer whatif create clusterrole --save-config: {takes: nothing}
steer whatif create clusterrole --show-managed-fields: {takes: nothing}
steer whatif create clusterrole --template: {takes: text}
steer whatif create clusterrole --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create clusterrole --verb: {takes: text, repeatable: true}
steer whatif create clusterrole -o: {takes: form}
steer whatif create clusterrole <1>: {takes: text, values: -1}
steer whatif create clusterrolebinding: {does: command}
steer whatif create clusterrolebinding --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create clusterrolebinding --clusterrole: {takes: text, required: true}
steer whatif create clusterrolebinding --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create clusterrolebinding --field-manager: {takes: text, default: steer-create}
steer whatif create clusterrolebinding --group: {takes: text, repeatable: true}
steer whatif create clusterrolebinding --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create clusterrolebinding --output: {takes: form}
steer whatif create clusterrolebinding --save-config: {takes: nothing}
steer whatif create clusterrolebinding --serviceaccount: {takes: text, repeatable: true}
steer whatif create clusterrolebinding --show-managed-fields: {takes: nothing}
steer whatif create clusterrolebinding --template: {takes: text}
steer whatif create clusterrolebinding --user: {takes: text, repeatable: true}
steer whatif create clusterrolebinding --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create clusterrolebinding -o: {takes: form}
steer whatif create clusterrolebinding <1>: {takes: text, values: -1}
steer whatif create configmap: {does: command}
steer whatif create configmap --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create configmap --append-hash: {takes: nothing}
steer whatif create configmap --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create configmap --field-manager: {takes: text, default: steer-create}
steer whatif create configmap --from-env-file: {takes: text, repeatable: true}
steer whatif create configmap --from-file: {takes: text, repeatable: true}
steer whatif create configmap --from-literal: {takes: text, repeatable: true}
steer whatif create configmap --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create configmap --output: {takes: form}
steer whatif create configmap --save-config: {takes: nothing}
steer whatif create configmap --show-managed-fields: {takes: nothing}
steer whatif create configmap --template: {takes: text}
steer whatif create configmap --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create configmap -o: {takes: form}
steer whatif create configmap <1>: {takes: text, values: -1}
steer whatif create cronjob: {does: command}
steer whatif create cronjob --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create cronjob --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create cronjob --field-manager: {takes: text, default: steer-create}
steer whatif create cronjob --image: {takes: text, required: true}
steer whatif create cronjob --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create cronjob --output: {takes: form}
steer whatif create cronjob --restart: {takes: text, default: OnFailure}
steer whatif create cronjob --save-config: {takes: nothing}
steer whatif create cronjob --schedule: {takes: text, required: true}
steer whatif create cronjob --show-managed-fields: {takes: nothing}
steer whatif create cronjob --template: {takes: text}
steer whatif create cronjob --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create cronjob -o: {takes: form}
steer whatif create cronjob <1>: {takes: text, values: -1}
steer whatif create deployment: {does: command}
steer whatif create deployment --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create deployment --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create deployment --field-manager: {takes: text, default: steer-create}
steer whatif create deployment --image: {takes: text, repeatable: true, required: true}
steer whatif create deployment --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create deployment --output: {takes: form}
steer whatif create deployment --port: {takes: integer, default: -1}
steer whatif create deployment --replicas: {takes: integer, default: 1}
steer whatif create deployment --save-config: {takes: nothing}
steer whatif create deployment --show-managed-fields: {takes: nothing}
steer whatif create deployment --template: {takes: text}
steer whatif create deployment --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create deployment -o: {takes: form}
steer whatif create deployment -r: {takes: integer, default: 1}
steer whatif create deployment <1>: {takes: text, values: -1}
steer whatif create ingress: {does: command}
steer whatif create ingress --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create ingress --annotation: {takes: text, repeatable: true}
steer whatif create ingress --class: {takes: text}
steer whatif create ingress --default-backend: {takes: text}
steer whatif create ingress --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create ingress --field-manager: {takes: text, default: steer-create}
steer whatif create ingress --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create ingress --output: {takes: form}
steer whatif create ingress --rule: {takes: text, repeatable: true}
steer whatif create ingress --save-config: {takes: nothing}
steer whatif create ingress --show-managed-fields: {takes: nothing}
steer whatif create ingress --template: {takes: text}
steer whatif create ingress --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create ingress -o: {takes: form}
steer whatif create ingress <1>: {takes: text, values: -1}
steer whatif create job: {does: command}
steer whatif create job --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create job --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create job --field-manager: {takes: text, default: steer-create}
steer whatif create job --from: {takes: text}
steer whatif create job --image: {takes: text}
steer whatif create job --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create job --output: {takes: form}
steer whatif create job --save-config: {takes: nothing}
steer whatif create job --show-managed-fields: {takes: nothing}
steer whatif create job --template: {takes: text}
steer whatif create job --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create job -o: {takes: form}
steer whatif create job <1>: {takes: text, values: -1}
steer whatif create namespace: {does: command}
steer whatif create namespace --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create namespace --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create namespace --field-manager: {takes: text, default: steer-create}
steer whatif create namespace --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create namespace --output: {takes: form}
steer whatif create namespace --save-config: {takes: nothing}
steer whatif create namespace --show-managed-fields: {takes: nothing}
steer whatif create namespace --template: {takes: text}
steer whatif create namespace --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create namespace -o: {takes: form}
steer whatif create namespace <1>: {takes: text, values: -1}
steer whatif create poddisruptionbudget: {does: command}
steer whatif create poddisruptionbudget --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create poddisruptionbudget --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create poddisruptionbudget --field-manager: {takes: text, default: steer-create}
steer whatif create poddisruptionbudget --max-unavailable: {takes: text}
steer whatif create poddisruptionbudget --min-available: {takes: text}
steer whatif create poddisruptionbudget --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create poddisruptionbudget --output: {takes: form}
steer whatif create poddisruptionbudget --save-config: {takes: nothing}
steer whatif create poddisruptionbudget --selector: {takes: text}
steer whatif create poddisruptionbudget --show-managed-fields: {takes: nothing}
steer whatif create poddisruptionbudget --template: {takes: text}
steer whatif create poddisruptionbudget --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create poddisruptionbudget -o: {takes: form}
steer whatif create poddisruptionbudget <1>: {takes: text, values: -1}
steer whatif create priorityclass: {does: command}
steer whatif create priorityclass --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create priorityclass --description: {takes: text}
steer whatif create priorityclass --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create priorityclass --field-manager: {takes: text, default: steer-create}
steer whatif create priorityclass --global-default: {takes: nothing}
steer whatif create priorityclass --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create priorityclass --output: {takes: form}
steer whatif create priorityclass --preemption-policy: {takes: text, default: PreemptLowerPriority}
steer whatif create priorityclass --save-config: {takes: nothing}
steer whatif create priorityclass --show-managed-fields: {takes: nothing}
steer whatif create priorityclass --template: {takes: text}
steer whatif create priorityclass --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create priorityclass --value: {takes: integer}
steer whatif create priorityclass -o: {takes: form}
steer whatif create priorityclass <1>: {takes: text, values: -1}
steer whatif create quota: {does: command}
steer whatif create quota --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create quota --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create quota --field-manager: {takes: text, default: steer-create}
steer whatif create quota --hard: {takes: text}
steer whatif create quota --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create quota --output: {takes: form}
steer whatif create quota --save-config: {takes: nothing}
steer whatif create quota --scopes: {takes: text, repeatable: true}
steer whatif create quota --show-managed-fields: {takes: nothing}
steer whatif create quota --template: {takes: text}
steer whatif create quota --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create quota -o: {takes: form}
steer whatif create quota <1>: {takes: text, values: -1}
steer whatif create role: {does: command}
steer whatif create role --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create role --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create role --field-manager: {takes: text, default: steer-create}
steer whatif create role --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create role --output: {takes: form}
steer whatif create role --resource: {takes: text, repeatable: true}
steer whatif create role --resource-name: {takes: text, repeatable: true}
steer whatif create role --save-config: {takes: nothing}
steer whatif create role --show-managed-fields: {takes: nothing}
steer whatif create role --template: {takes: text}
steer whatif create role --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create role --verb: {takes: text, repeatable: true}
steer whatif create role -o: {takes: form}
steer whatif create role <1>: {takes: text, values: -1}
steer whatif create rolebinding: {does: command}
steer whatif create rolebinding --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create rolebinding --clusterrole: {takes: text}
steer whatif create rolebinding --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create rolebinding --field-manager: {takes: text, default: steer-create}
steer whatif create rolebinding --group: {takes: text, repeatable: true}
steer whatif create rolebinding --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create rolebinding --output: {takes: form}
steer whatif create rolebinding --role: {takes: text}
steer whatif create rolebinding --save-config: {takes: nothing}
steer whatif create rolebinding --serviceaccount: {takes: text, repeatable: true}
steer whatif create rolebinding --show-managed-fields: {takes: nothing}
steer whatif create rolebinding --template: {takes: text}
steer whatif create rolebinding --user: {takes: text, repeatable: true}
steer whatif create rolebinding --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create rolebinding -o: {takes: form}
steer whatif create rolebinding <1>: {takes: text, values: -1}
steer whatif create secret: {does: group}
steer whatif create secret docker-registry: {does: command}
steer whatif create secret docker-registry --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create secret docker-registry --append-hash: {takes: nothing}
steer whatif create secret docker-registry --docker-email: {takes: text}
steer whatif create secret docker-registry --docker-password: {takes: text}
steer whatif create secret docker-registry --docker-server: {takes: text, default: 'https://index.docker.io/v1/'}
steer whatif create secret docker-registry --docker-username: {takes: text}
steer whatif create secret docker-registry --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create secret docker-registry --field-manager: {takes: text, default: steer-create}
steer whatif create secret docker-registry --from-file: {takes: text, repeatable: true}
steer whatif create secret docker-registry --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create secret docker-registry --output: {takes: form}
steer whatif create secret docker-registry --save-config: {takes: nothing}
steer whatif create secret docker-registry --show-managed-fields: {takes: nothing}
steer whatif create secret docker-registry --template: {takes: text}
steer whatif create secret docker-registry --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create secret docker-registry -o: {takes: form}
steer whatif create secret docker-registry <1>: {takes: text, values: -1}
steer whatif create secret generic: {does: command}
steer whatif create secret generic --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create secret generic --append-hash: {takes: nothing}
steer whatif create secret generic --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create secret generic --field-manager: {takes: text, default: steer-create}
steer whatif create secret generic --from-env-file: {takes: text, repeatable: true}
steer whatif create secret generic --from-file: {takes: text, repeatable: true}
steer whatif create secret generic --from-literal: {takes: text, repeatable: true}
steer whatif create secret generic --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create secret generic --output: {takes: form}
steer whatif create secret generic --save-config: {takes: nothing}
steer whatif create secret generic --show-managed-fields: {takes: nothing}
steer whatif create secret generic --template: {takes: text}
steer whatif create secret generic --type: {takes: text}
steer whatif create secret generic --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create secret generic -o: {takes: form}
steer whatif create secret generic <1>: {takes: text, values: -1}
steer whatif create secret tls: {does: command}
steer whatif create secret tls --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create secret tls --append-hash: {takes: nothing}
steer whatif create secret tls --cert: {takes: text}
steer whatif create secret tls --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create secret tls --field-manager: {takes: text, default: steer-create}
steer whatif create secret tls --key: {takes: text}
steer whatif create secret tls --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create secret tls --output: {takes: form}
steer whatif create secret tls --save-config: {takes: nothing}
steer whatif create secret tls --show-managed-fields: {takes: nothing}
steer whatif create secret tls --template: {takes: text}
steer whatif create secret tls --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create secret tls -o: {takes: form}
steer whatif create secret tls <1>: {takes: text, values: -1}
steer whatif create service: {does: group}
steer whatif create service clusterip: {does: command}
steer whatif create service clusterip --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create service clusterip --clusterip: {takes: text}
steer whatif create service clusterip --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create service clusterip --field-manager: {takes: text, default: steer-create}
steer whatif create service clusterip --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create service clusterip --output: {takes: form}
steer whatif create service clusterip --save-config: {takes: nothing}
steer whatif create service clusterip --show-managed-fields: {takes: nothing}
steer whatif create service clusterip --tcp: {takes: text, repeatable: true}
steer whatif create service clusterip --template: {takes: text}
steer whatif create service clusterip --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create service clusterip -o: {takes: form}
steer whatif create service clusterip <1>: {takes: text, values: -1}
steer whatif create service externalname: {does: command}
steer whatif create service externalname --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create service externalname --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create service externalname --external-name: {takes: text, required: true}
steer whatif create service externalname --field-manager: {takes: text, default: steer-create}
steer whatif create service externalname --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create service externalname --output: {takes: form}
steer whatif create service externalname --save-config: {takes: nothing}
steer whatif create service externalname --show-managed-fields: {takes: nothing}
steer whatif create service externalname --tcp: {takes: text, repeatable: true}
steer whatif create service externalname --template: {takes: text}
steer whatif create service externalname --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create service externalname -o: {takes: form}
steer whatif create service externalname <1>: {takes: text, values: -1}
steer whatif create service loadbalancer: {does: command}
steer whatif create service loadbalancer --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create service loadbalancer --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create service loadbalancer --field-manager: {takes: text, default: steer-create}
steer whatif create service loadbalancer --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create service loadbalancer --output: {takes: form}
steer whatif create service loadbalancer --save-config: {takes: nothing}
steer whatif create service loadbalancer --show-managed-fields: {takes: nothing}
steer whatif create service loadbalancer --tcp: {takes: text, repeatable: true}
steer whatif create service loadbalancer --template: {takes: text}
steer whatif create service loadbalancer --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create service loadbalancer -o: {takes: form}
steer whatif create service loadbalancer <1>: {takes: text, values: -1}
steer whatif create service nodeport: {does: command}
steer whatif create service nodeport --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create service nodeport --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create service nodeport --field-manager: {takes: text, default: steer-create}
steer whatif create service nodeport --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create service nodeport --node-port: {takes: integer}
steer whatif create service nodeport --output: {takes: form}
steer whatif create service nodeport --save-config: {takes: nothing}
steer whatif create service nodeport --show-managed-fields: {takes: nothing}
steer whatif create service nodeport --tcp: {takes: text, repeatable: true}
steer whatif create service nodeport --template: {takes: text}
steer whatif create service nodeport --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create service nodeport -o: {takes: form}
steer whatif create service nodeport <1>: {takes: text, values: -1}
steer whatif create serviceaccount: {does: command}
steer whatif create serviceaccount --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create serviceaccount --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif create serviceaccount --field-manager: {takes: text, default: steer-create}
steer whatif create serviceaccount --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create serviceaccount --output: {takes: form}
steer whatif create serviceaccount --save-config: {takes: nothing}
steer whatif create serviceaccount --show-managed-fields: {takes: nothing}
steer whatif create serviceaccount --template: {takes: text}
steer whatif create serviceaccount --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif create serviceaccount -o: {takes: form}
steer whatif create serviceaccount <1>: {takes: text, values: -1}
steer whatif create token: {does: command}
steer whatif create token --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create token --audience: {takes: text, repeatable: true}
steer whatif create token --bound-object-kind: {takes: text}
steer whatif create token --bound-object-name: {takes: text}
steer whatif create token --bound-object-uid: {takes: text}
steer whatif create token --duration: {takes: duration}
steer whatif create token --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif create token --output: {takes: form}
steer whatif create token --show-managed-fields: {takes: nothing}
steer whatif create token --template: {takes: text}
steer whatif create token -o: {takes: form}
steer whatif create token <1>: {takes: text, values: -1}
steer whatif delete: {does: command}
steer whatif delete --all: {takes: nothing}
steer whatif delete --all-namespaces: {takes: nothing}
steer whatif delete --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif delete --cascade: {takes: text, default: background}
steer whatif delete --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif delete --field-selector: {takes: text}
steer whatif delete --filename: {takes: text, repeatable: true}
steer whatif delete --force: {takes: nothing}
steer whatif delete --grace-period: {takes: duration}
steer whatif delete --ignore-not-found: {takes: nothing}
steer whatif delete --interactive: {takes: nothing}
steer whatif delete --kustomize: {takes: text}
steer whatif delete --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif delete --no-wait: {takes: nothing, default: true}
steer whatif delete --now: {takes: nothing}
steer whatif delete --output: {takes: form}
steer whatif delete --raw: {takes: text}
steer whatif delete --recursive: {takes: nothing}
steer whatif delete --selector: {takes: text}
steer whatif delete --template: {takes: text}
steer whatif delete --timeout: {takes: duration}
steer whatif delete --wait: {takes: nothing, default: true}
steer whatif delete -A: {takes: nothing}
steer whatif delete -R: {takes: nothing}
steer whatif delete -f: {takes: text, repeatable: true}
steer whatif delete -i: {takes: nothing}
steer whatif delete -k: {takes: text}
steer whatif delete -l: {takes: text}
steer whatif delete -o: {takes: form}
steer whatif delete <1>: {takes: text, values: -1}
steer whatif drain: {does: command}
steer whatif drain --delete-emptydir-data: {takes: nothing}
steer whatif drain --disable-eviction: {takes: nothing}
steer whatif drain --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif drain --force: {takes: nothing}
steer whatif drain --grace-period: {takes: duration, default: -1}
steer whatif drain --ignore-daemonsets: {takes: nothing}
steer whatif drain --pod-selector: {takes: text}
steer whatif drain --selector: {takes: text}
steer whatif drain --skip-wait-for-delete-timeout: {takes: duration}
steer whatif drain --timeout: {takes: duration}
steer whatif drain -l: {takes: text}
steer whatif drain <1>: {takes: text, values: -1}
steer whatif expose: {does: command}
steer whatif expose --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif expose --cluster-ip: {takes: text}
steer whatif expose --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif expose --external-ip: {takes: text}
steer whatif expose --field-manager: {takes: text, default: steer-expose}
steer whatif expose --filename: {takes: text, repeatable: true}
steer whatif expose --kustomize: {takes: text}
steer whatif expose --labels: {takes: text}
steer whatif expose --load-balancer-ip: {takes: text}
steer whatif expose --name: {takes: text}
steer whatif expose --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif expose --output: {takes: form}
steer whatif expose --overrides: {takes: text}
steer whatif expose --port: {takes: text}
steer whatif expose --protocol: {takes: text}
steer whatif expose --recursive: {takes: nothing}
steer whatif expose --save-config: {takes: nothing}
steer whatif expose --selector: {takes: text}
steer whatif expose --session-affinity: {takes: text}
steer whatif expose --show-managed-fields: {takes: nothing}
steer whatif expose --target-port: {takes: text}
steer whatif expose --template: {takes: text}
steer whatif expose --type: {takes: text}
steer whatif expose -R: {takes: nothing}
steer whatif expose -f: {takes: text, repeatable: true}
steer whatif expose -k: {takes: text}
steer whatif expose -l: {takes: text}
steer whatif expose -o: {takes: form}
steer whatif expose <1>: {takes: text, values: -1}
steer whatif kill-node: {does: command}
steer whatif kill-node <1>: {takes: text, values: -1, required: true}
steer whatif label: {does: command}
steer whatif label --all: {takes: nothing}
steer whatif label --all-namespaces: {takes: nothing}
steer whatif label --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif label --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif label --field-manager: {takes: text, default: steer-label}
steer whatif label --field-selector: {takes: text}
steer whatif label --filename: {takes: text, repeatable: true}
steer whatif label --kustomize: {takes: text}
steer whatif label --list: {takes: nothing}
steer whatif label --local: {takes: nothing}
steer whatif label --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif label --output: {takes: form}
steer whatif label --overwrite: {takes: nothing}
steer whatif label --recursive: {takes: nothing}
steer whatif label --resource-version: {takes: text}
steer whatif label --selector: {takes: text}
steer whatif label --show-managed-fields: {takes: nothing}
steer whatif label --template: {takes: text}
steer whatif label -A: {takes: nothing}
steer whatif label -R: {takes: nothing}
steer whatif label -f: {takes: text, repeatable: true}
steer whatif label -k: {takes: text}
steer whatif label -l: {takes: text}
steer whatif label -o: {takes: form}
steer whatif label <1>: {takes: text, values: -1}
steer whatif patch: {does: command}
steer whatif patch --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif patch --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif patch --field-manager: {takes: text, default: steer-patch}
steer whatif patch --filename: {takes: text, repeatable: true}
steer whatif patch --kustomize: {takes: text}
steer whatif patch --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif patch --output: {takes: form}
steer whatif patch --patch: {takes: text}
steer whatif patch --patch-file: {takes: filename}
steer whatif patch --recursive: {takes: nothing}
steer whatif patch --show-managed-fields: {takes: nothing}
steer whatif patch --subresource: {takes: text}
steer whatif patch --template: {takes: text}
steer whatif patch --type: {takes: text, default: strategic}
steer whatif patch -R: {takes: nothing}
steer whatif patch -f: {takes: text, repeatable: true}
steer whatif patch -k: {takes: text}
steer whatif patch -o: {takes: form}
steer whatif patch -p: {takes: text}
steer whatif patch <1>: {takes: text, values: -1}
steer whatif replace: {does: command}
steer whatif replace --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif replace --cascade: {takes: text, default: background}
steer whatif replace --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif replace --field-manager: {takes: text, default: steer-replace}
steer whatif replace --filename: {takes: text, repeatable: true}
steer whatif replace --force: {takes: nothing}
steer whatif replace --grace-period: {takes: duration}
steer whatif replace --kustomize: {takes: text}
steer whatif replace --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif replace --output: {takes: form}
steer whatif replace --raw: {takes: text}
steer whatif replace --recursive: {takes: nothing}
steer whatif replace --save-config: {takes: nothing}
steer whatif replace --show-managed-fields: {takes: nothing}
steer whatif replace --subresource: {takes: choice, choices: [status, scale]}
steer whatif replace --template: {takes: text}
steer whatif replace --timeout: {takes: duration}
steer whatif replace --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif replace -R: {takes: nothing}
steer whatif replace -f: {takes: text, repeatable: true}
steer whatif replace -k: {takes: text}
steer whatif replace -o: {takes: form}
steer whatif rollout: {does: group}
steer whatif rollout history: {does: command}
steer whatif rollout history --all: {takes: nothing}
steer whatif rollout history --all-namespaces: {takes: nothing}
steer whatif rollout history --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif rollout history --field-selector: {takes: text}
steer whatif rollout history --filename: {takes: text, repeatable: true}
steer whatif rollout history --kustomize: {takes: text}
steer whatif rollout history --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif rollout history --output: {takes: form}
steer whatif rollout history --recursive: {takes: nothing}
steer whatif rollout history --revision: {takes: integer}
steer whatif rollout history --selector: {takes: text}
steer whatif rollout history --show-managed-fields: {takes: nothing}
steer whatif rollout history --template: {takes: text}
steer whatif rollout history -A: {takes: nothing}
steer whatif rollout history -R: {takes: nothing}
steer whatif rollout history -f: {takes: text, repeatable: true}
steer whatif rollout history -k: {takes: text}
steer whatif rollout history -l: {takes: text}
steer whatif rollout history -o: {takes: form}
steer whatif rollout history <1>: {takes: text, values: -1}
steer whatif rollout pause: {does: command}
steer whatif rollout pause --all: {takes: nothing}
steer whatif rollout pause --all-namespaces: {takes: nothing}
steer whatif rollout pause --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif rollout pause --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif rollout pause --field-manager: {takes: text, default: steer-rollout}
steer whatif rollout pause --field-selector: {takes: text}
steer whatif rollout pause --filename: {takes: text, repeatable: true}
steer whatif rollout pause --kustomize: {takes: text}
steer whatif rollout pause --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif rollout pause --output: {takes: form}
steer whatif rollout pause --recursive: {takes: nothing}
steer whatif rollout pause --selector: {takes: text}
steer whatif rollout pause --show-managed-fields: {takes: nothing}
steer whatif rollout pause --template: {takes: text}
steer whatif rollout pause -A: {takes: nothing}
steer whatif rollout pause -R: {takes: nothing}
steer whatif rollout pause -f: {takes: text, repeatable: true}
steer whatif rollout pause -k: {takes: text}
steer whatif rollout pause -l: {takes: text}
steer whatif rollout pause -o: {takes: form}
steer whatif rollout pause <1>: {takes: text, values: -1}
steer whatif rollout restart: {does: command}
steer whatif rollout restart --all: {takes: nothing}
steer whatif rollout restart --all-namespaces: {takes: nothing}
steer whatif rollout restart --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif rollout restart --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif rollout restart --field-manager: {takes: text, default: steer-rollout}
steer whatif rollout restart --field-selector: {takes: text}
steer whatif rollout restart --filename: {takes: text, repeatable: true}
steer whatif rollout restart --kustomize: {takes: text}
steer whatif rollout restart --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif rollout restart --output: {takes: form}
steer whatif rollout restart --recursive: {takes: nothing}
steer whatif rollout restart --selector: {takes: text}
steer whatif rollout restart --show-managed-fields: {takes: nothing}
steer whatif rollout restart --template: {takes: text}
steer whatif rollout restart -A: {takes: nothing}
steer whatif rollout restart -R: {takes: nothing}
steer whatif rollout restart -f: {takes: text, repeatable: true}
steer whatif rollout restart -k: {takes: text}
steer whatif rollout restart -l: {takes: text}
steer whatif rollout restart -o: {takes: form}
steer whatif rollout restart <1>: {takes: text, values: -1}
steer whatif rollout resume: {does: command}
steer whatif rollout resume --all: {takes: nothing}
steer whatif rollout resume --all-namespaces: {takes: nothing}
steer whatif rollout resume --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif rollout resume --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif rollout resume --field-manager: {takes: text, default: steer-rollout}
steer whatif rollout resume --field-selector: {takes: text}
steer whatif rollout resume --filename: {takes: text, repeatable: true}
steer whatif rollout resume --kustomize: {takes: text}
steer whatif rollout resume --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif rollout resume --output: {takes: form}
steer whatif rollout resume --recursive: {takes: nothing}
steer whatif rollout resume --selector: {takes: text}
steer whatif rollout resume --show-managed-fields: {takes: nothing}
steer whatif rollout resume --template: {takes: text}
steer whatif rollout resume -A: {takes: nothing}
steer whatif rollout resume -R: {takes: nothing}
steer whatif rollout resume -f: {takes: text, repeatable: true}
steer whatif rollout resume -k: {takes: text}
steer whatif rollout resume -l: {takes: text}
steer whatif rollout resume -o: {takes: form}
steer whatif rollout resume <1>: {takes: text, values: -1}
steer whatif rollout status: {does: command}
steer whatif rollout status --all: {takes: nothing}
steer whatif rollout status --all-namespaces: {takes: nothing}
steer whatif rollout status --field-selector: {takes: text}
steer whatif rollout status --filename: {takes: text, repeatable: true}
steer whatif rollout status --kustomize: {takes: text}
steer whatif rollout status --no-watch: {takes: nothing, default: true}
steer whatif rollout status --recursive: {takes: nothing}
steer whatif rollout status --revision: {takes: integer}
steer whatif rollout status --selector: {takes: text}
steer whatif rollout status --timeout: {takes: duration}
steer whatif rollout status --watch: {takes: nothing, default: true}
steer whatif rollout status -A: {takes: nothing}
steer whatif rollout status -R: {takes: nothing}
steer whatif rollout status -f: {takes: text, repeatable: true}
steer whatif rollout status -k: {takes: text}
steer whatif rollout status -l: {takes: text}
steer whatif rollout status -w: {takes: nothing, default: true}
steer whatif rollout status <1>: {takes: text, values: -1}
steer whatif rollout undo: {does: command}
steer whatif rollout undo --all: {takes: nothing}
steer whatif rollout undo --all-namespaces: {takes: nothing}
steer whatif rollout undo --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif rollout undo --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif rollout undo --field-manager: {takes: text, default: steer-rollout}
steer whatif rollout undo --field-selector: {takes: text}
steer whatif rollout undo --filename: {takes: text, repeatable: true}
steer whatif rollout undo --kustomize: {takes: text}
steer whatif rollout undo --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif rollout undo --output: {takes: form}
steer whatif rollout undo --recursive: {takes: nothing}
steer whatif rollout undo --selector: {takes: text}
steer whatif rollout undo --show-managed-fields: {takes: nothing}
steer whatif rollout undo --template: {takes: text}
steer whatif rollout undo --to-revision: {takes: integer}
steer whatif rollout undo -A: {takes: nothing}
steer whatif rollout undo -R: {takes: nothing}
steer whatif rollout undo -f: {takes: text, repeatable: true}
steer whatif rollout undo -k: {takes: text}
steer whatif rollout undo -l: {takes: text}
steer whatif rollout undo -o: {takes: form}
steer whatif rollout undo <1>: {takes: text, values: -1}
steer whatif scale: {does: command}
steer whatif scale --all: {takes: nothing}
steer whatif scale --all-namespaces: {takes: nothing}
steer whatif scale --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif scale --current-replicas: {takes: integer, default: -1}
steer whatif scale --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif scale --field-manager: {takes: text, default: steer-scale}
steer whatif scale --field-selector: {takes: text}
steer whatif scale --filename: {takes: text, repeatable: true}
steer whatif scale --kustomize: {takes: text}
steer whatif scale --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif scale --output: {takes: form}
steer whatif scale --recursive: {takes: nothing}
steer whatif scale --replicas: {takes: integer, required: true}
steer whatif scale --resource-version: {takes: text}
steer whatif scale --selector: {takes: text}
steer whatif scale --show-managed-fields: {takes: nothing}
steer whatif scale --template: {takes: text}
steer whatif scale --timeout: {takes: duration}
steer whatif scale -A: {takes: nothing}
steer whatif scale -R: {takes: nothing}
steer whatif scale -f: {takes: text, repeatable: true}
steer whatif scale -k: {takes: text}
steer whatif scale -l: {takes: text}
steer whatif scale -o: {takes: form}
steer whatif scale <1>: {takes: text, values: -1}
steer whatif set: {does: group}
steer whatif set env: {does: command}
steer whatif set env --all: {takes: nothing}
steer whatif set env --all-namespaces: {takes: nothing}
steer whatif set env --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif set env --containers: {takes: text, default: '*'}
steer whatif set env --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif set env --env: {takes: text, repeatable: true}
steer whatif set env --field-manager: {takes: text, default: steer-set}
steer whatif set env --field-selector: {takes: text}
steer whatif set env --filename: {takes: text, repeatable: true}
steer whatif set env --from: {takes: text}
steer whatif set env --keys: {takes: text, repeatable: true}
steer whatif set env --kustomize: {takes: text}
steer whatif set env --list: {takes: nothing}
steer whatif set env --local: {takes: nothing}
steer whatif set env --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif set env --no-overwrite: {takes: nothing, default: true}
steer whatif set env --output: {takes: form}
steer whatif set env --overwrite: {takes: nothing, default: true}
steer whatif set env --prefix: {takes: text}
steer whatif set env --recursive: {takes: nothing}
steer whatif set env --resolve: {takes: nothing}
steer whatif set env --selector: {takes: text}
steer whatif set env --show-managed-fields: {takes: nothing}
steer whatif set env --template: {takes: text}
steer whatif set env -A: {takes: nothing}
steer whatif set env -R: {takes: nothing}
steer whatif set env -c: {takes: text, default: '*'}
steer whatif set env -e: {takes: text, repeatable: true}
steer whatif set env -f: {takes: text, repeatable: true}
steer whatif set env -k: {takes: text}
steer whatif set env -l: {takes: text}
steer whatif set env -o: {takes: form}
steer whatif set env <1>: {takes: text, values: -1}
steer whatif set image: {does: command}
steer whatif set image --all: {takes: nothing}
steer whatif set image --all-namespaces: {takes: nothing}
steer whatif set image --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif set image --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif set image --field-manager: {takes: text, default: steer-set}
steer whatif set image --field-selector: {takes: text}
steer whatif set image --filename: {takes: text, repeatable: true}
steer whatif set image --kustomize: {takes: text}
steer whatif set image --local: {takes: nothing}
steer whatif set image --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif set image --output: {takes: form}
steer whatif set image --recursive: {takes: nothing}
steer whatif set image --selector: {takes: text}
steer whatif set image --show-managed-fields: {takes: nothing}
steer whatif set image --template: {takes: text}
steer whatif set image -A: {takes: nothing}
steer whatif set image -R: {takes: nothing}
steer whatif set image -f: {takes: text, repeatable: true}
steer whatif set image -k: {takes: text}
steer whatif set image -l: {takes: text}
steer whatif set image -o: {takes: form}
steer whatif set image <1>: {takes: text, values: -1, required: true}
steer whatif set quota: {does: command}
steer whatif set quota --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif set quota --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif set quota --field-manager: {takes: text, default: steer-set}
steer whatif set quota --hard: {takes: text, required: true}
steer whatif set quota --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif set quota --output: {takes: form}
steer whatif set quota --show-managed-fields: {takes: nothing}
steer whatif set quota --template: {takes: text}
steer whatif set quota -o: {takes: form}
steer whatif set quota <1>: {takes: text, required: true}
steer whatif set resources: {does: command}
steer whatif set resources --all: {takes: nothing}
steer whatif set resources --all-namespaces: {takes: nothing}
steer whatif set resources --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif set resources --containers: {takes: text, default: '*'}
steer whatif set resources --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif set resources --field-manager: {takes: text, default: steer-set}
steer whatif set resources --field-selector: {takes: text}
steer whatif set resources --filename: {takes: text, repeatable: true}
steer whatif set resources --kustomize: {takes: text}
steer whatif set resources --limits: {takes: text}
steer whatif set resources --local: {takes: nothing}
steer whatif set resources --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif set resources --output: {takes: form}
steer whatif set resources --recursive: {takes: nothing}
steer whatif set resources --requests: {takes: text}
steer whatif set resources --selector: {takes: text}
steer whatif set resources --show-managed-fields: {takes: nothing}
steer whatif set resources --template: {takes: text}
steer whatif set resources -A: {takes: nothing}
steer whatif set resources -R: {takes: nothing}
steer whatif set resources -c: {takes: text, default: '*'}
steer whatif set resources -f: {takes: text, repeatable: true}
steer whatif set resources -k: {takes: text}
steer whatif set resources -l: {takes: text}
steer whatif set resources -o: {takes: form}
steer whatif set resources <1>: {takes: text, values: -1}
steer whatif set selector: {does: command}
steer whatif set selector --all: {takes: nothing}
steer whatif set selector --all-namespaces: {takes: nothing}
steer whatif set selector --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif set selector --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif set selector --field-manager: {takes: text, default: steer-set}
steer whatif set selector --field-selector: {takes: text}
steer whatif set selector --filename: {takes: text, repeatable: true}
steer whatif set selector --kustomize: {takes: text}
steer whatif set selector --local: {takes: nothing}
steer whatif set selector --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif set selector --output: {takes: form}
steer whatif set selector --recursive: {takes: nothing}
steer whatif set selector --resource-version: {takes: text}
steer whatif set selector --selector: {takes: text}
steer whatif set selector --show-managed-fields: {takes: nothing}
steer whatif set selector --template: {takes: text}
steer whatif set selector -A: {takes: nothing}
steer whatif set selector -R: {takes: nothing}
steer whatif set selector -f: {takes: text, repeatable: true}
steer whatif set selector -k: {takes: text}
steer whatif set selector -l: {takes: text}
steer whatif set selector -o: {takes: form}
steer whatif set selector <1>: {takes: text, values: -1, required: true}
steer whatif set serviceaccount: {does: command}
steer whatif set serviceaccount --all: {takes: nothing}
steer whatif set serviceaccount --all-namespaces: {takes: nothing}
steer whatif set serviceaccount --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif set serviceaccount --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif set serviceaccount --field-manager: {takes: text, default: steer-set}
steer whatif set serviceaccount --field-selector: {takes: text}
steer whatif set serviceaccount --filename: {takes: text, repeatable: true}
steer whatif set serviceaccount --kustomize: {takes: text}
steer whatif set serviceaccount --local: {takes: nothing}
steer whatif set serviceaccount --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif set serviceaccount --output: {takes: form}
steer whatif set serviceaccount --recursive: {takes: nothing}
steer whatif set serviceaccount --selector: {takes: text}
steer whatif set serviceaccount --show-managed-fields: {takes: nothing}
steer whatif set serviceaccount --template: {takes: text}
steer whatif set serviceaccount -A: {takes: nothing}
steer whatif set serviceaccount -R: {takes: nothing}
steer whatif set serviceaccount -f: {takes: text, repeatable: true}
steer whatif set serviceaccount -k: {takes: text}
steer whatif set serviceaccount -l: {takes: text}
steer whatif set serviceaccount -o: {takes: form}
steer whatif set serviceaccount <1>: {takes: text, values: -1, required: true}
steer whatif set subject: {does: command}
steer whatif set subject --all: {takes: nothing}
steer whatif set subject --all-namespaces: {takes: nothing}
steer whatif set subject --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif set subject --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif set subject --field-manager: {takes: text, default: steer-set}
steer whatif set subject --field-selector: {takes: text}
steer whatif set subject --filename: {takes: text, repeatable: true}
steer whatif set subject --group: {takes: text, repeatable: true}
steer whatif set subject --kustomize: {takes: text}
steer whatif set subject --local: {takes: nothing}
steer whatif set subject --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif set subject --output: {takes: form}
steer whatif set subject --recursive: {takes: nothing}
steer whatif set subject --selector: {takes: text}
steer whatif set subject --serviceaccount: {takes: text, repeatable: true}
steer whatif set subject --show-managed-fields: {takes: nothing}
steer whatif set subject --template: {takes: text}
steer whatif set subject --user: {takes: text, repeatable: true}
steer whatif set subject -A: {takes: nothing}
steer whatif set subject -R: {takes: nothing}
steer whatif set subject -f: {takes: text, repeatable: true}
steer whatif set subject -k: {takes: text}
steer whatif set subject -l: {takes: text}
steer whatif set subject -o: {takes: form}
steer whatif set subject <1>: {takes: text, values: -1}
steer whatif taint: {does: command}
steer whatif taint --all: {takes: nothing}
steer whatif taint --allow-missing-template-keys: {takes: nothing, default: true}
steer whatif taint --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif taint --field-manager: {takes: text, default: steer-taint}
steer whatif taint --no-allow-missing-template-keys: {takes: nothing, default: true}
steer whatif taint --output: {takes: form}
steer whatif taint --overwrite: {takes: nothing}
steer whatif taint --selector: {takes: text}
steer whatif taint --show-managed-fields: {takes: nothing}
steer whatif taint --template: {takes: text}
steer whatif taint --validate: {takes: choice, choices: [strict, warn, ignore, 'true', 'false'], default: strict}
steer whatif taint -l: {takes: text}
steer whatif taint -o: {takes: form}
steer whatif taint <1>: {takes: text, values: -1, required: true}
steer whatif uncordon: {does: command}
steer whatif uncordon --dry-run: {takes: choice, choices: [none, server, client], default: none}
steer whatif uncordon --selector: {takes: text}
steer whatif uncordon -l: {takes: text}
steer whatif uncordon <1>: {takes: text, values: -1}
steer why: {does: command}
steer why --at: {takes: text}
steer why --filename: {takes: text, repeatable: true}
steer why --fix: {takes: nothing}
steer why --from: {takes: text}
steer why --kustomize: {takes: text}
steer why --no-wait: {takes: nothing, default: true}
steer why --output: {takes: choice, choices: [text, json, yaml], default: text}
steer why --recursive: {takes: nothing}
steer why --since: {takes: text}
steer why --timeout: {takes: duration, default: 2m}
steer why --wait: {takes: nothing, default: true}
steer why --yes: {takes: nothing}
steer why -R: {takes: nothing}
steer why -f: {takes: text, repeatable: true}
steer why -k: {takes: text}
steer why -o: {takes: choice, choices: [text, json, yaml], default: text}
steer why -y: {takes: nothing}
steer why <1>: {takes: text, values: -1}
steer-control: {does: group}
steer-control --version: {takes: nothing}
steer-control pki: {does: group}
steer-control pki encryption-key: {does: command}
steer-control pki encryption-key --copy-to: {takes: directory, repeatable: true}
steer-control pki encryption-key --dir: {takes: path, required: true}
steer-control pki encryption-key --drop: {takes: text}
steer-control pki encryption-key --rotate: {takes: nothing}
steer-control pki hash: {does: command}
steer-control pki hash --dir: {takes: path, required: true}
steer-control pki init: {does: command}
steer-control pki init --dir: {takes: path, required: true}
steer-control pki member: {does: command}
steer-control pki member --address: {takes: text, repeatable: true}
steer-control pki member --ca-dir: {takes: path, required: true}
steer-control pki member --dir: {takes: path, required: true}
steer-control pki member --name: {takes: text, required: true}
steer-control pki renew: {does: command}
steer-control pki renew --ca-dir: {takes: path}
steer-control pki renew --output: {takes: choice, choices: [text, json], default: text}
steer-control pki renew -o: {takes: choice, choices: [text, json], default: text}
steer-control pki renew <1>: {takes: file, required: true}
steer-control pki rotate-ca: {does: command}
steer-control pki rotate-ca --copy-to: {takes: directory, repeatable: true}
steer-control pki rotate-ca --dir: {takes: path, required: true}
steer-control pki rotate-ca --force: {takes: nothing}
steer-control pki rotate-ca --output: {takes: choice, choices: [text, json], default: text}
steer-control pki rotate-ca -o: {takes: choice, choices: [text, json], default: text}
steer-control pki rotate-ca <1>: {takes: choice, choices: [start, switch, finish], required: true}
steer-control pki service-account-key: {does: command}
steer-control pki service-account-key --copy-to: {takes: directory, repeatable: true}
steer-control pki service-account-key --dir: {takes: path, required: true}
steer-control pki service-account-key --rotate: {takes: nothing}
steer-control pki user: {does: command}
steer-control pki user --ca-dir: {takes: path, required: true}
steer-control pki user --dir: {takes: path, required: true}
steer-control pki user --group: {takes: text, repeatable: true}
steer-control pki user --name: {takes: text, required: true}
steer-control recover: {does: command}
steer-control recover --apply: {takes: nothing}
steer-control recover --data-dir: {takes: directory, repeatable: true, required: true}
steer-control recover --name: {takes: text}
steer-control recover --raft-address: {takes: text}
steer-control run: {does: command}
steer-control run --acme-ca-file: {takes: path}
steer-control run --acme-directory: {takes: text}
steer-control run --acme-email: {takes: text}
steer-control run --admission-control-config-file: {takes: path}
steer-control run --advertise-grpc: {takes: text}
steer-control run --api-address: {takes: text}
steer-control run --api-audience: {takes: text, repeatable: true}
steer-control run --audit-log-maxage: {takes: integer}
steer-control run --audit-log-maxbackup: {takes: integer}
steer-control run --audit-log-maxsize: {takes: integer, default: 100}
steer-control run --audit-log-path: {takes: text}
steer-control run --audit-policy-file: {takes: path}
steer-control run --autoscaler-metrics: {takes: path}
steer-control run --autoscaler-sync-period: {takes: text, default: 15s}
steer-control run --bootstrap-listen: {takes: text}
steer-control run --cluster-cidr: {takes: text, default: 10.244.0.0/16}
steer-control run --cluster-domain: {takes: text, default: cluster.local}
steer-control run --data-dir: {takes: path, required: true}
steer-control run --default-not-ready-toleration: {takes: integer, default: 300}
steer-control run --default-unreachable-toleration: {takes: integer, default: 5}
steer-control run --disable: {takes: text, repeatable: true}
steer-control run --dns-ip: {takes: text, default: 10.96.0.10}
steer-control run --encrypt: {takes: text, default: 'secrets,jointokens'}
steer-control run --encrypt-pod-traffic: {takes: nothing}
steer-control run --event-ttl: {takes: text, default: 1h}
steer-control run --follower-sessions-from: {takes: integer range, default: 100}
steer-control run --grpc-listen: {takes: text, default: '0.0.0.0:7443'}
steer-control run --history-age: {takes: text, default: 1h}
steer-control run --history-size: {takes: text, default: 64Mi}
steer-control run --image-storage: {takes: text, default: 20Gi}
steer-control run --initial-cluster: {takes: text}
steer-control run --initial-join-token-file: {takes: path}
steer-control run --ip-family: {takes: choice, choices: [ipv4, dual, ipv6]}
steer-control run --join: {takes: text}
steer-control run --load-balancer-addresses: {takes: text}
steer-control run --log-level: {takes: choice, choices: [DEBUG, INFO, WARNING, ERROR], default: INFO}
steer-control run --name: {takes: text, required: true}
steer-control run --node-cidr-mask: {takes: integer, default: 24}
steer-control run --node-lease: {takes: text, default: 8s}
steer-control run --oidc-ca-file: {takes: path}
steer-control run --oidc-client-id: {takes: text}
steer-control run --oidc-groups-claim: {takes: text}
steer-control run --oidc-groups-prefix: {takes: text}
steer-control run --oidc-issuer-url: {takes: text}
steer-control run --oidc-required-claim: {takes: text, repeatable: true}
steer-control run --oidc-signing-alg: {takes: text, repeatable: true, default: [RS256]}
steer-control run --oidc-username-claim: {takes: text, default: sub}
steer-control run --oidc-username-prefix: {takes: text}
steer-control run --pki-dir: {takes: path, required: true}
steer-control run --pod-network-allowed-sources: {takes: text, repeatable: true}
steer-control run --profile: {takes: choice, choices: [default, hardened], default: default}
steer-control run --raft-listen: {takes: text}
steer-control run --rest-listen: {takes: text, default: '0.0.0.0:6443'}
steer-control run --service-account-issuer: {takes: text, repeatable: true}
steer-control run --service-cidr: {takes: text, default: 10.96.0.0/16}
steer-control run --snapshot-interval: {takes: text, default: 6h}
steer-control run --snapshot-retention: {takes: integer, default: 8}
steer-control run --store: {takes: text, default: embedded}
steer-control run --store-ca: {takes: path}
steer-control run --store-cert: {takes: path}
steer-control run --store-key: {takes: path}
steer-control run --token-auth-file: {takes: path}
steer-control run --wireguard-key-rotation: {takes: text, default: 24h}
steer-control snapshot: {does: group}
steer-control snapshot restore: {does: command}
steer-control snapshot restore --cluster-token: {takes: text}
steer-control snapshot restore --data-dir: {takes: path, required: true}
steer-control snapshot restore --initial-cluster: {takes: text, required: true}
steer-control snapshot restore --name: {takes: text, required: true}
steer-control snapshot restore <1>: {takes: file, required: true}
steer-node: {does: group}
steer-node run: {does: command}
steer-node run --address: {takes: text, required: true}
steer-node run --allowed-unsafe-sysctls: {takes: text, repeatable: true}
steer-node run --ca-hash: {takes: text}
steer-node run --cgroup-parent: {takes: text, default: steersman}
steer-node run --containerd: {takes: text, default: /run/containerd/containerd.sock}
steer-node run --containerd-root: {takes: path, default: /var/lib/containerd}
steer-node run --data-dir: {takes: path, default: /var/lib/steersman}
steer-node run --default-runtime: {takes: text}
steer-node run --envoy-path: {takes: path}
steer-node run --eviction-hard: {takes: text, default: 'memory.available<100Mi,nodefs.available<10%,nodefs.inodesFree<5%,imagefs.available<15%,imagefs.inodesFree<5%,pid.available<5%'}
steer-node run --eviction-max-pod-grace-period: {takes: integer range}
steer-node run --eviction-minimum-reclaim: {takes: text}
steer-node run --eviction-pressure-transition-period: {takes: text, default: 5m}
steer-node run --eviction-soft: {takes: text}
steer-node run --eviction-soft-grace-period: {takes: text}
steer-node run --image-cache: {takes: path}
steer-node run --image-cache-size: {takes: text, default: 10Gi}
steer-node run --image-credential-provider-bin-dir: {takes: path}
steer-node run --image-credential-provider-config: {takes: path}
steer-node run --kept-logs-size: {takes: text, default: 256Mi}
steer-node run --kube-reserved: {takes: text, default: memory=256Mi}
steer-node run --kubelet-dir: {takes: path, default: /var/lib/kubelet}
steer-node run --kubelet-listen: {takes: text, default: '0.0.0.0:10250'}
steer-node run --log-level: {takes: text, default: INFO}
steer-node run --manage-firewall: {takes: nothing, default: true}
steer-node run --max-pods: {takes: integer range, default: 110}
steer-node run --metrics-interval: {takes: text, default: 15s}
steer-node run --metrics-listen: {takes: text, default: '127.0.0.1:10248'}
steer-node run --name: {takes: text, required: true}
steer-node run --no-manage-firewall: {takes: nothing, default: true}
steer-node run --no-share-images: {takes: nothing, default: true}
steer-node run --node-cgroup: {takes: text, default: /}
steer-node run --node-external-ip: {takes: text}
steer-node run --node-ipv6: {takes: text}
steer-node run --node-label: {takes: text, repeatable: true}
steer-node run --node-labels: {takes: text, repeatable: true}
steer-node run --node-taint: {takes: text, repeatable: true}
steer-node run --offline: {takes: nothing}
steer-node run --pod-max-pids: {takes: integer range, default: 16384}
steer-node run --provider-id: {takes: text}
steer-node run --proxy-mode: {takes: choice, choices: [nftables, iptables, ipvs, userspace], default: nftables}
steer-node run --register-with-taints: {takes: text, repeatable: true}
steer-node run --registry-config-dir: {takes: directory, repeatable: true}
steer-node run --registry-mirror: {takes: text, repeatable: true}
steer-node run --resolv-conf: {takes: text, default: /etc/resolv.conf}
steer-node run --server: {takes: text, repeatable: true, required: true}
steer-node run --share-images: {takes: nothing, default: true}
steer-node run --shutdown-grace-period: {takes: text, default: 0s}
steer-node run --shutdown-grace-period-critical-pods: {takes: text, default: 0s}
steer-node run --system-reserved: {takes: text}
steer-node run --token: {takes: text}
steer-node run --token-file: {takes: path}
