# The validated settings of one cluster, and the machines and the Ansible inventory that follow from them.
require "fileutils"
require "ipaddr"
require "yaml"
require_relative "credentials"
require_relative "error"
require_relative "sources"

module Steersman
  DEBIAN = { 13 => "trixie", 12 => "bookworm" }.freeze

  class Lab
    BUILDER = "control-1".freeze # builds the release and runs Ansible
    MONITORING_HOST = "node-1".freeze
    NOTIFICATIONS = %w[monitoring_notify monitoring_alertmanager_config monitoring_heartbeat_url].freeze
    ALERTMANAGER_CONFIG = "alertmanager.yml".freeze # the copy in the builder's home directory
    MIN_MEMORY_MIB = 512 # a member takes 100, containerd 50, Debian 100
    # VirtualBox allows 192.168.56.0/21 without configuration. Its DHCP servers and other projects use the first networks.
    NEW_NETWORK = "192.168.63.0/24".freeze
    BOOLEANS = { "true" => true, "yes" => true, "1" => true, "false" => false, "no" => false, "0" => false }.freeze

    attr_reader :playbook # relative to the checkout, or nil

    # The names of the machines that exist, according to a directory .vagrant.
    def self.created(data_directory)
      Dir.glob("machines/*/*/id", base: data_directory.to_s).map { |file| file.split("/")[1] }
    end

    def initialize(defaults, file)
      @file = file
      given = read_file
      unknown = given.keys - defaults.keys
      invalid("unknown settings #{unknown.join(", ")}; the valid settings are #{defaults.keys.join(", ")}") if unknown.any?
      @settings = defaults.to_h do |name, default|
        [name, convert(name, ENV.fetch("STEERSMAN_#{name.upcase}", given.fetch(name, default)), default)]
      end
      @has_own_images = given.key?("image_directory") || ENV.key?("STEERSMAN_IMAGE_DIRECTORY")
      @settings["network"] = default_network unless given.key?("network") || ENV.key?("STEERSMAN_NETWORK")
      validate
      @network = parse_network
      @mirrors = parse_mirrors
      @playbook = find_playbook
    end

    def [](name) = @settings.fetch(name)
    def controls = addresses("control", self["control"], 10)
    def nodes = addresses("node", self["nodes"], 100)
    def machines = controls.merge(nodes)
    def netmask = IPAddr.new("255.255.255.255").mask(@network.prefix).to_s
    def credentials = Credentials.new(self["cluster"])
    def disabled = self["disable"].scan(/[\w-]+/) # also reads a YAML list
    def ipv6_only? = self["ip_family"] == "ipv6"

    # In an IPv6-only cluster, the machine 192.168.63.11 also has fd00:192:168:63::11.
    def ipv6_address(address) = IPAddr.new(format("fd00:%s:%s:%s::%s", *address.split("."))).to_s

    # Ansible runs once for all machines, with the last one that is created. That is the last of the missing ones, so that a
    # machine that was destroyed joins the cluster again.
    def provisioning_machine
      (machines.keys - Lab.created(data_directory)).last || machines.keys.last
    end

    # Call this before a machine is created, so that the cluster keeps its network.
    def record_network
      FileUtils.mkdir_p(data_directory)
      File.write(network_record, self["network"]) if Lab.created(data_directory).empty?
    end

    # The Debian releases that a new machine may have, best first. A cluster stays with the release of its machines' box.
    def debian_releases
      boxes = Dir.glob("machines/*/*/box_meta", base: data_directory).map { |file| File.read(File.join(data_directory, file)) }
      in_use = DEBIAN.keys.select { |release| boxes.any?(%r{"steersman[-/]debian#{release}\b}) }
      in_use.empty? ? DEBIAN.keys : in_use
    end

    # The directory of the cloud image, and the releases to look for in it.
    def image_source
      return [self["image_directory"], debian_releases] if @has_own_images

      release = debian_releases.first
      [self["image_directory"].sub(DEBIAN.fetch(12), DEBIAN.fetch(release)), [release]]
    end

    def inventory(user)
      hosts = machines.transform_values { |address| host_variables(address) }
      groups = {
        "control" => controls.keys,
        "nodes" => nodes.keys,
        "monitoring" => self["monitoring"] ? [MONITORING_HOST] : [],
        "storage" => [], # Ansible warns about a group that does not exist
      }
      variables = {
        "ansible_user" => user,
        "ansible_ssh_private_key_file" => "~/.ssh/steersman",
        "ansible_ssh_timeout" => 300, # seconds; an emulated builder is slow to answer itself while it runs Ansible
        # A recreated machine has a new key. The default key exchange is very slow on an emulated processor.
        "ansible_ssh_common_args" => "-o UserKnownHostsFile=/dev/null -o LogLevel=ERROR -o KexAlgorithms=curve25519-sha256",
        "mitogen_ssh_compression" => false, # for the box of scripts/build-box; the release is already compressed
        "ansible_become_exe" => "sudo", # that box's Mitogen cannot run the command line in ansible.cfg
        "steersman_cluster" => self["cluster"],
        "steersman_ip_family" => self["ip_family"],
        "steersman_disable" => disabled,
        "steersman_registry_mirrors" => @mirrors,
        # Only the workstation reaches the machines, whichever range their network has.
        "monitoring_grafana_address" => "0.0.0.0",
        "steersman_allow_clear_text" => true,
        **notification_variables,
      }
      children = groups.transform_values { |names| { "hosts" => hosts.slice(*names) } }
      { "all" => { "vars" => variables.merge(self["ansible_variables"]), "children" => children } }
    end

    # The text of the user's Alertmanager configuration, or nil. It is read late, so that `vagrant destroy` does not need it.
    def alertmanager_config
      return nil unless alertmanager_file?
      path = File.expand_path(self["monitoring_alertmanager_config"], File.dirname(@file))
      invalid("monitoring_alertmanager_config must be a file, and there is no #{path}") unless File.file?(path)
      read_text(path)
    end

    private

    def alertmanager_file? = !["", "none"].include?(self["monitoring_alertmanager_config"])
    def read_text(file) = File.read(file, mode: "rb:bom|utf-8").encode("UTF-8") # Windows PowerShell writes UTF-16

    def notification_variables
      variables = @settings.slice(*NOTIFICATIONS).reject { |_name, value| value.empty? }
      variables["monitoring_alertmanager_config"] = "~/#{ALERTMANAGER_CONFIG}" if alertmanager_file?
      variables
    end

    def data_directory = File.expand_path(ENV.fetch("VAGRANT_DOTFILE_PATH", ".vagrant"), File.dirname(@file))
    def network_record = File.join(data_directory, "steersman-network")

    # Earlier versions always used the default of SETTINGS, and left no record. Other settings may name an address in that
    # network, such as a registry mirror on the workstation.
    def default_network
      earlier = self["network"]
      return File.exist?(network_record) ? File.read(network_record) : earlier if Lab.created(data_directory).any?
      @settings.except("network").values.to_s.include?(earlier.delete_suffix("0/24")) ? earlier : NEW_NETWORK
    end

    # The workstation has only IPv4 on the private network.
    def host_variables(address)
      variables = { "ansible_host" => address, "steersman_address" => address }
      return variables unless ipv6_only?
      variables.merge("steersman_address" => ipv6_address(address), "steersman_client_address" => address)
    end

    def invalid(problem)
      raise Error, "lab.yaml or STEERSMAN_*: #{problem}"
    end

    def read_file
      return {} unless File.exist?(@file)
      settings = YAML.safe_load(read_text(@file)) || {}
      settings.is_a?(Hash) ? settings : invalid("#{@file} must be a mapping of settings")
    rescue Psych::Exception, EncodingError => error
      invalid("#{@file} is not valid YAML: #{error.message}")
    end

    def convert(name, value, default)
      text = value.to_s.strip # cmd.exe keeps the space in `set NAME=value && vagrant up`
      case default
      when Integer then text.match?(/\A\d+\z/) ? text.to_i : invalid("#{name} must be a number, not #{value.inspect}")
      when false then BOOLEANS.fetch(text.downcase) { invalid("#{name} must be true or false, not #{value.inspect}") }
      when Hash then mapping(name, value)
      when Array then value.is_a?(Array) ? value.map(&:to_s) : text.split
      else text
      end
    end

    def mapping(name, value)
      parsed = (value.is_a?(String) ? YAML.safe_load(value) : value) || {}
      parsed.is_a?(Hash) ? parsed : invalid("#{name} must be a mapping, such as {name: value}, not #{value.inspect}")
    rescue Psych::Exception => error
      invalid("#{name} must be valid YAML: #{error.message}")
    end

    def validate
      invalid("ip_family must be ipv4, dual or ipv6") unless %w[ipv4 dual ipv6].include?(self["ip_family"])
      invalid("disable must name only traefik and servicelb") unless (disabled - %w[traefik servicelb]).empty?
      invalid("control must be 1, 3 or 5: an even number adds no fault tolerance") unless [1, 3, 5].include?(self["control"])
      invalid("nodes must be between 1 and 99") unless (1..99).cover?(self["nodes"])
      { "provider" => %w[libvirt virtualbox], "accelerator" => %w[kvm qemu] }.each do |name, choices|
        next if self[name].empty? || choices.include?(self[name])
        invalid("#{name} must be #{choices.join(", ")} or empty, not #{self[name].inspect}")
      end
      unless self["cluster"].match?(/\A[a-z0-9]([a-z0-9-]{0,40}[a-z0-9])?\z/)
        invalid("cluster must be a name of lower-case letters, digits and dashes, not #{self["cluster"].inspect}")
      end
      unless self["image_directory"].match?(%r{\A(https?|file)://.})
        invalid("image_directory must be an https, http or file URL, not #{self["image_directory"].inspect}")
      end
      NOTIFICATIONS.each do |name|
        invalid("#{name} must be empty unless monitoring is true") unless self["monitoring"] || self[name].empty?
      end
      %w[control node].each do |role|
        invalid("#{role}_memory must be at least #{MIN_MEMORY_MIB} (MiB)") if self["#{role}_memory"] < MIN_MEMORY_MIB
        invalid("#{role}_cpus must be at least 1") if self["#{role}_cpus"] < 1
      end
    end

    def parse_network
      network = IPAddr.new(self["network"])
      return network if network.ipv4? && network.prefix <= 24
      invalid("network must have at least 254 addresses, such as #{NEW_NETWORK}")
    rescue IPAddr::Error
      invalid("network must be an IPv4 range, such as #{NEW_NETWORK}, not #{self["network"].inspect}")
    end

    def parse_mirrors
      self["registry_mirrors"].split(",").to_h do |mirror|
        registry, url = mirror.strip.split("=", 2)
        next [registry, url] if url&.match?(%r{\Ahttps?://[^/]+})
        invalid("registry_mirrors must be REGISTRY=URL, such as docker.io=http://192.168.63.1:5000, not #{mirror.inspect}")
      end
    end

    def find_playbook
      return nil if self["playbook"].empty?
      path = File.expand_path(self["playbook"], ROOT)
      invalid("there is no playbook #{path}") unless File.file?(path)
      invalid("playbook must be inside #{ROOT}, because it is copied to #{BUILDER}") unless path.start_with?("#{ROOT}/")
      path.delete_prefix("#{ROOT}/")
    end

    def addresses(role, count, offset)
      (1..count).to_h { |number| ["#{role}-#{number}", IPAddr.new(@network.to_i + offset + number, Socket::AF_INET).to_s] }
    end
  end
end
