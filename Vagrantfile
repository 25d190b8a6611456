# A lab cluster of virtual machines: `vagrant up` makes control hosts and nodes, provisions them with Ansible and says how to use
# the cluster; `vagrant destroy -f` leaves nothing. docs/operating/machines.md leads through it.
#
# What it is made of stands in SETTINGS; each can be changed in lab.yaml beside this file (`nodes: 4`) or, stronger, by an
# environment variable (STEERSMAN_NODES=4). `steer cluster create --provider vagrant` uses this file for several clusters,
# each with a lab.yaml and a folder of its own. Addresses are those of a private network: the address behind the provider's
# NAT, which all machines may share, is never a host's address in the cluster.
require "ipaddr"
require "yaml"

SETTINGS = {
  "control" => 3,                # members of the control plane: 1, 3 or 5
  "nodes" => 2,
  "provider" => "libvirt",       # or virtualbox
  "network" => "192.168.56.0/24", # control hosts from .11, nodes from .101; VirtualBox allows this range without configuration
  "control_memory" => 1024,      # MiB
  "node_memory" => 1536,
  "control_cpus" => 1,
  "node_cpus" => 2,
  "box" => "",                   # empty: the one of scripts/build-box if it was built, else debian/bookworm64
  "cluster" => "vagrant",        # its name in ~/.steersman/config.yaml
  "accelerator" => "",           # libvirt only: kvm or qemu (emulation); empty: kvm where this machine has it
  "playbook" => "ansible/site.yml", # empty: machines without a cluster
  "registry_mirrors" => "",      # where the nodes find images of a registry: "docker.io=http://192.168.56.1:5000",
                                 # several with commas
}.freeze
LAB = ENV.fetch("STEERSMAN_LAB", File.join(__dir__, "lab.yaml"))
SECRETS = %w[config.yaml kubeconfig members monitoring pki].freeze # what ansible/ leaves of a cluster on this machine
LEAST_MEMORY = 512 # MiB: a control member alone takes 100, containerd 50, Debian 100

def problem(text)
  raise Vagrant::Errors::VagrantError.new, "lab.yaml or STEERSMAN_…: #{text}"
end

def settings
  file = LAB
  begin
    given = File.exist?(file) ? YAML.safe_load(File.read(file)) || {} : {}
  rescue Psych::Exception => error
    problem("#{file} is not valid YAML: #{error.message}")
  end
  problem("must be a mapping of settings") unless given.is_a?(Hash)
  unknown = given.keys - SETTINGS.keys
  problem("unknown settings #{unknown.join(", ")}; the valid settings are #{SETTINGS.keys.join(", ")}") unless unknown.empty?
  SETTINGS.to_h do |name, default|
    value = ENV.fetch("STEERSMAN_#{name.upcase}", given.fetch(name, default))
    next [name, value.to_s] unless default.is_a?(Integer)
    problem("#{name} must be a number, not #{value.inspect}") unless value.to_s.match?(/\A\d+\z/)
    [name, value.to_i]
  end
end

lab = settings
unless [1, 3, 5].include?(lab["control"])
  problem("control must be 1, 3 or 5: an even number adds no fault tolerance")
end
problem("nodes must be between 1 and 99") unless (1..99).cover?(lab["nodes"])
unless %w[libvirt virtualbox].include?(lab["provider"])
  problem("provider must be libvirt or virtualbox, not #{lab["provider"].inspect}")
end
unless ["kvm", "qemu", ""].include?(lab["accelerator"])
  problem("accelerator must be kvm, qemu or empty, not #{lab["accelerator"].inspect}")
end
unless lab["cluster"].match?(/\A[a-z0-9]([a-z0-9-]{0,40}[a-z0-9])?\z/)
  problem("cluster must be a name of lower-case letters, digits and dashes, not #{lab["cluster"].inspect}")
end
%w[control node].each do |role|
  problem("#{role}_memory must be at least #{LEAST_MEMORY} (MiB)") if lab["#{role}_memory"] < LEAST_MEMORY
  problem("#{role}_cpus must be at least 1") if lab["#{role}_cpus"] < 1
end
mirrors = lab["registry_mirrors"].split(",").to_h do |mirror|
  host, url = mirror.strip.split("=", 2)
  unless url&.match?(%r{\Ahttps?://[^/]+})
    problem("registry_mirrors must be REGISTRY=URL, such as docker.io=http://192.168.56.1:5000, not #{mirror.inspect}")
  end
  [host, url]
end
playbook = lab["playbook"].empty? ? nil : File.expand_path(lab["playbook"], __dir__)
problem("there is no playbook #{playbook}") unless playbook.nil? || File.exist?(playbook)
begin
  network = IPAddr.new(lab["network"])
  problem("network must have at least 254 addresses, such as 192.168.56.0/24") unless network.ipv4? && network.prefix <= 24
rescue IPAddr::Error
  problem("network must be an IPv4 range, such as 192.168.56.0/24, not #{lab["network"].inspect}")
end

built = File.join(__dir__, "build", "steersman-debian12.box")
own_box = lab["box"].empty? && lab["provider"] == "libvirt" && File.exist?(built)
box = lab["box"].empty? ? (own_box ? "steersman/debian12" : "debian/bookworm64") : lab["box"]
kvm = File.exist?("/dev/kvm") && File.readable?("/dev/kvm") &&
      File.foreach("/proc/cpuinfo").any? { |line| line =~ /^flags.*\b(vmx|svm)\b/ }
accelerator = lab["accelerator"].empty? ? (kvm ? "kvm" : "qemu") : lab["accelerator"]

first = network.to_range.first.to_i
address = ->(offset) { IPAddr.new(first + offset, Socket::AF_INET).to_s }
controls = (1..lab["control"]).to_h { |number| ["control-#{number}", address.call(10 + number)] }
nodes = (1..lab["nodes"]).to_h { |number| ["node-#{number}", address.call(100 + number)] }
machines = controls.merge(nodes)

# Ansible is called once, for all machines, with the last one that is made: the last of those that are missing, so that a
# machine that was destroyed and made again becomes a part of the cluster, too.
made = Dir[File.expand_path(File.join(ENV.fetch("VAGRANT_DOTFILE_PATH", ".vagrant"), "machines", "*", "*", "id"),
                            File.dirname(LAB))]
missing = machines.keys - made.map { |file| file.split("/")[-3] }
provisions = missing.last || machines.keys.last

ENV["VAGRANT_DEFAULT_PROVIDER"] ||= lab["provider"]
# One after the other: Ansible needs all of them when the last one is up.
ENV["VAGRANT_NO_PARALLEL"] = "yes"

Vagrant.configure("2") do |config|
  config.vm.box = box
  config.vm.box_url = "file://#{built}" if own_box
  config.vm.box_check_update = false
  config.vm.synced_folder ".", "/vagrant", disabled: true
  config.vm.boot_timeout = accelerator == "qemu" ? 1800 : 300 # s
  # Seconds. An emulated machine is slow to greet, above all while its network restarts.
  config.ssh.connect_timeout = accelerator == "qemu" ? 120 : 15
  config.ssh.insert_key = !own_box # without a network of its own the box keeps Vagrant's well-known key

  machines.each_with_index do |(name, ip), index|
    control = controls.key?(name)
    memory, cpus = control ? [lab["control_memory"], lab["control_cpus"]] : [lab["node_memory"], lab["node_cpus"]]
    config.vm.define name do |machine|
      machine.vm.hostname = name
      machine.vm.network :private_network, ip: ip, netmask: IPAddr.new("255.255.255.255").mask(network.prefix).to_s,
        libvirt__forward_mode: "none", libvirt__dhcp_enabled: false
      machine.vm.provider :libvirt do |libvirt|
        libvirt.driver = accelerator
        libvirt.memory = memory
        libvirt.cpus = cpus
        libvirt.cpu_mode = accelerator == "qemu" ? "maximum" : "host-passthrough"
        libvirt.default_prefix = "steersman-#{lab["cluster"]}-"
        libvirt.graphics_type = "none"
        libvirt.video_type = "none"
      end
      machine.vm.provider :virtualbox do |virtualbox|
        virtualbox.name = "steersman-#{lab["cluster"]}-#{name}"
        virtualbox.memory = memory
        virtualbox.cpus = cpus
        virtualbox.linked_clone = true
        # After a suspend the guest's clock is behind by hours: step it as soon as it is off by more than a second.
        virtualbox.customize ["guestproperty", "set", :id, "/VirtualBox/GuestAdd/VBoxService/--timesync-set-threshold", 1000]
      end

      next if playbook.nil?
      # The release is packed before the first machine is made, so that a failure comes early, and before Ansible installs it.
      if [machines.keys.first, provisions].include?(name)
        machine.trigger.before [:up, :provision] do |trigger|
          trigger.info = "Packing Steersman, if it changed"
          trigger.run = { path: File.join(__dir__, "scripts", "build-release"), args: "--if-changed", keep_color: true }
        end
      end
      machine.trigger.after :destroy do |trigger|
        trigger.ruby do |environment, _machine|
          left = Dir[File.join(environment.local_data_path, "machines", "*", "*", "id")]
          secrets = File.join(Dir.home, ".steersman", "clusters", lab["cluster"])
          next unless left.empty? && Dir.exist?(secrets)
          FileUtils.rm_rf(SECRETS.map { |file| File.join(secrets, file) })
          Dir.rmdir(secrets) if Dir.empty?(secrets) # not when `steer cluster create` keeps its folder of the machines there
        end
      end
      next unless name == provisions
      machine.vm.provision :ansible do |ansible|
        ansible.playbook = playbook
        ansible.limit = "all,localhost" # the last play, which says how to use the cluster, is for this machine
        ansible.compatibility_mode = "2.0"
        ansible.config_file = File.join(__dir__, "ansible", "ansible.cfg")
        ansible.groups = { "control" => controls.keys, "nodes" => nodes.keys }
        ansible.host_vars = machines.to_h { |host, host_ip| [host, { "steersman_address" => host_ip }] }
        ansible.extra_vars = { "steersman_cluster" => lab["cluster"], "steersman_registry_mirrors" => mirrors }
      end
    end
  end
end
