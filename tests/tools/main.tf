terraform {
  required_providers {
    # conda-forge installs kreuzwerker/docker under this name.
    docker = { source = "registry.terraform.io/hashicorp/docker" }
  }
}

variable "release" {}

resource "docker_image" "web" {
  name         = "web:latest"
  keep_locally = true
}

resource "docker_network" "bridge" {
  name = "tofu-bridge"
}

resource "docker_network" "overlay" {
  name   = "tofu-overlay"
  driver = "overlay"
}

resource "docker_volume" "data" {
  name = "tofu-data"
}

resource "docker_secret" "password" {
  name = "tofu-password"
  data = base64encode("word")
}

resource "docker_config" "settings" {
  name = "tofu-settings"
  data = base64encode("text")
}

resource "docker_container" "web" {
  name    = "tofu-container"
  image   = docker_image.web.image_id
  command = ["httpd", "-f", "-h", "/www"]
  env     = ["NODE=container-${var.release}"]
  restart = "unless-stopped"
  ports {
    internal = 80
    external = 8081
  }
  networks_advanced {
    name = docker_network.bridge.name
  }
  volumes {
    volume_name    = docker_volume.data.name
    container_path = "/data"
  }
  healthcheck {
    test     = ["CMD", "true"]
    interval = "5s"
  }
}

resource "docker_service" "web" {
  name = "tofu-service"
  task_spec {
    container_spec {
      image             = docker_image.web.name
      command           = ["httpd", "-f", "-h", "/www"]
      env               = { NODE = "{{.Node.Hostname}}-${var.release}" }
      stop_grace_period = "10s"
      # httpd ignores SIGTERM, and a destroy fails unless the containers are gone within the grace period.
      stop_signal = "SIGKILL"
      secrets {
        secret_id   = docker_secret.password.id
        secret_name = docker_secret.password.name
        file_name   = "password"
      }
      configs {
        config_id   = docker_config.settings.id
        config_name = docker_config.settings.name
        file_name   = "/settings"
      }
    }
    networks_advanced {
      id = docker_network.overlay.id
    }
    resources {
      limits {
        memory_bytes = 67108864
      }
    }
    placement {
      max_replicas = 1
    }
  }
  mode {
    replicated {
      replicas = 2
    }
  }
  endpoint_spec {
    ports {
      target_port    = 80
      published_port = 8082
    }
  }
}
